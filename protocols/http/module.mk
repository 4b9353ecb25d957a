noinst_LIBRARIES += libhttp.a
libhttp_a_SOURCES = %D%/api_request.c %D%/api_request.h %D%/api_thread_pool.c %D%/api_thread_pool.h %D%/http.c %D%/http.h %D%/tls_proxy.c %D%/tls_proxy.h
libhttp_a_SOURCES += %D%/metrics_thread.c %D%/metrics_thread.h
libhttp_a_SOURCES += %D%/credentials.c %D%/credentials.h
libhttp_a_SOURCES += %D%/host_header.c %D%/host_header.h
libhttp_a_CFLAGS = $(AM_CFLAGS) $(MICROHTTPD_CFLAGS)

# The assembler reads the console's files. The object's name is in a variable: automake would take a
# rule for the name itself in the place of its own.
libhttp_a_SOURCES += %D%/console.c %D%/console.h
libhttp_a_CFLAGS += -Wa,-I$(top_srcdir)
console_files = %D%/console/index.html %D%/console/style.css %D%/console/icon.svg \
	%D%/console/app.js %D%/console/api.js %D%/console/dom.js %D%/console/text.js %D%/console/chart.js \
	%D%/console/overview.js %D%/console/nodes.js %D%/console/keys.js %D%/console/topics.js \
	%D%/console/groups.js %D%/console/queues.js %D%/console/users.js \
	%D%/console/bytes_field.js %D%/console/key_edit.js %D%/console/topic_edit.js \
	%D%/console/acls.js \
	%D%/console/clients.js \
	%D%/console/overview_history.js \
	%D%/console/topic_partitions.js \
	%D%/console/indexes.js \
	%D%/console/topic_search.js %D%/console/queue_charts.js %D%/console/shovels.js %D%/console/connections.js \
	%D%/console/policies.js %D%/console/vhosts.js %D%/console/definitions.js
console_object = %D%/libhttp_a-console.$(OBJEXT)
$(console_object): $(console_files)
# ccache does not see the embedded files.
$(console_object): export CCACHE_DISABLE = 1
EXTRA_DIST += $(console_files)
