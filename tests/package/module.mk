# The Debian packages and their trial, which is run by hand.
TESTS += %D%/control_test.py
EXTRA_DIST += %D%/control_test.py %D%/run %D%/image.py %D%/life.py %D%/machine.py \
	debian/changelog debian/control debian/copyright debian/rules debian/source \
	debian/gomsg.docs debian/gomsg.install debian/gomsg.postinst debian/gomsg.postrm debian/gomsg.sysusers \
	debian/gomsgctl.install
