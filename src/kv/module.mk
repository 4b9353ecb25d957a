noinst_LIBRARIES += libkv.a
libkv_a_SOURCES = \
	%D%/apply.c %D%/blocked.c %D%/compact.c %D%/compact.h %D%/copy_key.c %D%/databases.c %D%/hash_set_zset.c %D%/entry.c %D%/entry.h %D%/evict.c %D%/expire.c \
	%D%/stream_id_map.c %D%/stream_id_map.h %D%/kv.c %D%/kv.h %D%/list.c %D%/list_insert_remove.c %D%/members.c %D%/zset_btree.c %D%/zset_btree.h %D%/snapshot_moved_keys.c %D%/snapshot_moved_keys.h %D%/overwrite_as_diff.c %D%/overwrite_as_diff.h %D%/pin.c %D%/rename.c %D%/random_elements.c %D%/snapshot.c %D%/snapshot.h %D%/snapshot_cluster_id.c %D%/snapshot_cluster_id.h %D%/snapshot_load.c \
	%D%/state.h %D%/statehash.c %D%/stream.c %D%/stream.h %D%/stream_idle_index.c %D%/stream_blocks.c %D%/stream_deliver.c %D%/stream_log_records.c \
	%D%/stream_group.c %D%/stream_topic_backed.c %D%/stream_topic_backed.h %D%/stream_restore.c %D%/stream_ackdel.c %D%/stream_private.h %D%/string.c %D%/table.c %D%/table.h %D%/change_hook.c %D%/change_hook.h %D%/field_ttl.c %D%/field_ttl.h %D%/watch.c %D%/zset.c
libkv_a_SOURCES += %D%/geo.c %D%/geo.h %D%/geo_polygon.c %D%/geo_polygon.h %D%/hll.c %D%/hll.h %D%/memory_usage.c %D%/number.c %D%/number.h
libkv_a_SOURCES += %D%/intset.c %D%/intset.h %D%/vector_loops.c %D%/vector_loops.h
libkv_a_SOURCES += %D%/bloom.c %D%/bloom.h %D%/bloom_add.c %D%/murmur_hash.h
libkv_a_SOURCES += %D%/json.c %D%/json.h %D%/json_cbor.c %D%/json_edit.c %D%/json_edit.h %D%/json_parse.c %D%/json_path.h \
	%D%/json_path_match.c %D%/json_path_parse.c %D%/json_print.c %D%/json_value.c %D%/json_value.h
libkv_a_SOURCES += %D%/swap.c %D%/swap.h
libkv_a_SOURCES += %D%/replica_events.c %D%/replica_events.h
libkv_a_SOURCES += %D%/shared_string.h
libkv_a_SOURCES += %D%/observer.c %D%/observer.h
libkv_a_SOURCES += %D%/pop_records.c %D%/pop_records.h
libkv_a_SOURCES += %D%/rdb_dump.c %D%/rdb_dump.h
libkv_a_SOURCES += %D%/isolation.c %D%/isolation.h
libkv_a_SOURCES += %D%/superseded.c %D%/superseded.h
