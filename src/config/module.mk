noinst_LIBRARIES += libconfig.a
libconfig_a_SOURCES = \
	%D%/config.c %D%/config.h %D%/internal.h %D%/kafka_listeners.c %D%/kafka_listeners.h %D%/option.c %D%/options.def %D%/default_listen.c %D%/seeds.h %D%/rewrite.c %D%/value.c %D%/yaml.c
libconfig_a_CFLAGS = $(AM_CFLAGS) $(YAML_CFLAGS)
libconfig_a_SOURCES += %D%/listener_policies.c %D%/listener_policies.h %D%/size.h %D%/super_users.c %D%/super_users.h
libconfig_a_SOURCES += %D%/derived_timers.c %D%/environment.c %D%/variable.c %D%/variable.h
libconfig_a_SOURCES += %D%/change.c %D%/change.h
libconfig_a_SOURCES += %D%/database_settings.c %D%/database_settings.h
