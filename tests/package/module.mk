# The Debian packages and their trial, which is run by hand.
EXTRA_DIST += %D%/debian_files_test.py %D%/run %D%/image.py %D%/install_lifecycle.py %D%/debian_container.py \
	debian/changelog debian/control debian/copyright debian/rules debian/source \
	debian/gomsg.install debian/gomsg.postinst debian/gomsg.postrm debian/gomsg.sysusers \
	debian/gomsgctl.install
