noinst_LIBRARIES += libsearchservice.a
libsearchservice_a_SOURCES = \
	%D%/catalog.c %D%/catalog.h %D%/definitions.c %D%/definitions.h %D%/indexer.c %D%/indexer.h \
	%D%/indexer_private.h %D%/indexer_step.c %D%/local_query.c %D%/messages.c %D%/private.h \
	%D%/query_budget.c %D%/scatter.c %D%/scatter.h %D%/service.c %D%/service.h
