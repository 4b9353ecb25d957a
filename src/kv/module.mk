noinst_LIBRARIES += libkv.a
libkv_a_SOURCES = \
	%D%/apply.c %D%/blocked.c %D%/compact.c %D%/compact.h %D%/copy.c %D%/elements.c %D%/entry.c %D%/entry.h %D%/evict.c %D%/expire.c \
	%D%/stream_id_map.c %D%/stream_id_map.h %D%/kv.c %D%/kv.h %D%/list.c %D%/list_edit.c %D%/members.c %D%/zset_order.c %D%/zset_order.h %D%/snapshot_origins.c %D%/snapshot_origins.h %D%/patch.c %D%/patch.h %D%/pin.c %D%/rename.c %D%/sample.c %D%/snapshot.c %D%/snapshot.h %D%/snapshot_adopt.c %D%/snapshot_adopt.h %D%/snapshot_load.c \
	%D%/state.h %D%/statehash.c %D%/stream.c %D%/stream.h %D%/stream_idle_index.c %D%/stream_blocks.c %D%/stream_deliver.c %D%/stream_effects.c \
	%D%/stream_group.c %D%/stream_lent.c %D%/stream_lent.h %D%/stream_load.c %D%/stream_release.c %D%/stream_state.h %D%/string.c %D%/table.c %D%/table.h %D%/tap.c %D%/tap.h %D%/field_ttl.c %D%/field_ttl.h %D%/watch.c %D%/zset.c
libkv_a_SOURCES += %D%/geo.c %D%/geo.h %D%/hll.c %D%/hll.h %D%/memory.c %D%/number.c %D%/number.h
