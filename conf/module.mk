# The sample configuration: every option with its default (tests/unit/config holds it against options.def).
dist_doc_DATA = %D%/gomsg.yaml
monitoringdir = $(docdir)/monitoring
dist_monitoring_DATA = %D%/monitoring/alerts.yml %D%/monitoring/dashboard.json %D%/monitoring/prometheus.yml
EXTRA_DIST += %D%/compose %D%/helm
bashcompletiondir = $(datadir)/bash-completion/completions
dist_bashcompletion_DATA = %D%/completion/gomsgctl
zshcompletiondir = $(datadir)/zsh/site-functions
dist_zshcompletion_DATA = %D%/completion/_gomsgctl
fishcompletiondir = $(datadir)/fish/vendor_completions.d
dist_fishcompletion_DATA = %D%/completion/gomsgctl.fish
# The systemd unit, with this installation's paths.
systemdsystemunit_DATA = %D%/unit/gomsgd.service
EXTRA_DIST += %D%/gomsgd.service %D%/Containerfile %D%/Containerfile.dockerignore %D%/container-setup
CLEANFILES += %D%/unit/gomsgd.service
%D%/unit/gomsgd.service: %D%/gomsgd.service Makefile
	$(AM_V_GEN)$(MKDIR_P) $(@D) && sed -e 's|/usr/sbin/|$(sbindir)/|' -e 's|/etc/gomsg/|$(sysconfdir)/gomsg/|' $(srcdir)/%D%/gomsgd.service >$@

# The file that the unit names. One that is there is an administrator's; only an untouched one goes again.
installed_config = $(DESTDIR)$(sysconfdir)/gomsg/gomsg.yaml
install-data-local: install-manual
	$(MKDIR_P) $(DESTDIR)$(sysconfdir)/gomsg
	test -e $(installed_config) || $(INSTALL_DATA) $(srcdir)/%D%/gomsg.yaml $(installed_config)
uninstall-local: uninstall-manual
	cmp -s $(srcdir)/%D%/gomsg.yaml $(installed_config) && rm -f $(installed_config) || :
	rmdir $(DESTDIR)$(sysconfdir)/gomsg 2>/dev/null || :
