noinst_LIBRARIES += libsearch.a
libsearch_a_SOURCES = \
	%D%/arena.c %D%/arena.h %D%/arguments.c %D%/arguments.h %D%/columns.c %D%/dictionary.c \
	%D%/dictionary.h %D%/document.c %D%/error.c %D%/error.h %D%/execute.c %D%/execute.h %D%/expression.c \
	%D%/expression.h %D%/extract.c %D%/extract.h %D%/field_expiry.c %D%/functions.c %D%/functions.h %D%/group.c %D%/heap.c \
	%D%/heap.h %D%/hits.c %D%/hits.h %D%/index.c %D%/index.h %D%/index_private.h %D%/key_reader.c \
	%D%/key_reader.h %D%/limits.def %D%/listing.c %D%/match.c %D%/match.h %D%/match_phrase.c \
	%D%/match_terms.c %D%/match_vectors.c %D%/meter.h %D%/query.h %D%/query_parse.c \
	%D%/query_parse_range.c %D%/query_parser.h %D%/rank.h %D%/request.c %D%/request.h %D%/result.c \
	%D%/result.h %D%/scanner.c %D%/scanner.h %D%/schema.c %D%/schema.h %D%/score.c %D%/score.h \
	%D%/snapshot.c %D%/snapshot.h %D%/sorted_array.c %D%/sorted_array.h %D%/source.h %D%/steps_parse.c \
	%D%/text.c %D%/text.h %D%/value.c %D%/value.h
libsearch_a_SOURCES += \
	%D%/vector/hit_heap.h %D%/vector/hnsw.h %D%/vector/hnsw_insert.c %D%/vector/hnsw_lists.c \
	%D%/vector/hnsw_neighbors.c %D%/vector/hnsw_remove.c %D%/vector/hnsw_walk.c %D%/vector/kernel.c \
	%D%/vector/kernel.h %D%/vector/nearest.c %D%/vector/row.c %D%/vector/row.h %D%/vector/store.c \
	%D%/vector/store.h %D%/vector/vector_index.c %D%/vector/vector_index.h %D%/vector/visited.h
libsearch_a_CFLAGS = $(AM_CFLAGS) $(UTF8PROC_CFLAGS)
SEARCH_LIBS = $(STEMMER_LIBS) -lm
