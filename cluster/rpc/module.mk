noinst_LIBRARIES += librpc.a
librpc_a_SOURCES = %D%/leader_call.c %D%/leader_call.h
librpc_a_SOURCES += %D%/connectivity.c %D%/connectivity.h
librpc_a_SOURCES += %D%/broadcast.c %D%/broadcast.h
librpc_a_SOURCES += %D%/body_fetch.c %D%/body_fetch.h
