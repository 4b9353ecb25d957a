dist_man_MANS += %D%/gomsgctl.1 %D%/gomsgd.8 %D%/gomsg-events.7 %D%/gomsg.yaml.5

# The manual pages refer to docs/. Its files are found at installation, so a new page needs no entry here.
dist_doc_DATA += README.md CHANGELOG.md ARCHITECTURE.md CONTRIBUTING.md
list_docs = cd $(srcdir) && find docs \( -name '.*' -o -name node_modules -o -name venv -o -name target \) \
	-prune -o -type f -print
.PHONY: install-manual uninstall-manual
install-manual:
	($(list_docs)) | while read -r f; do \
		$(MKDIR_P) "$(DESTDIR)$(docdir)/$${f%/*}" && \
		$(INSTALL_DATA) "$(srcdir)/$$f" "$(DESTDIR)$(docdir)/$$f" || exit; \
	done
uninstall-manual:
	($(list_docs)) | while read -r f; do rm -f "$(DESTDIR)$(docdir)/$$f"; done
	find "$(DESTDIR)$(docdir)/docs" -type d -empty -delete 2>/dev/null || :
