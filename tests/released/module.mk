# Data directories of released builds, which every later build opens whole; `make` there makes them.
EXTRA_DIST += %D%/released_test.py %D%/sample_data.py %D%/sample_data_level_13.py %D%/make %D%/upgrade \
	%D%/b3d4023/one-killed.tar.xz %D%/b3d4023/one-stopped.tar.xz \
	%D%/b3d4023/three-killed.tar.xz %D%/b3d4023/three-stopped.tar.xz \
	%D%/88918cd1/one-killed.tar.xz %D%/88918cd1/one-stopped.tar.xz \
	%D%/88918cd1/three-killed.tar.xz %D%/88918cd1/three-stopped.tar.xz \
	%D%/01db7d6a/one-killed.tar.xz %D%/01db7d6a/one-stopped.tar.xz \
	%D%/01db7d6a/three-killed.tar.xz %D%/01db7d6a/three-stopped.tar.xz \
	%D%/01db7d6a/three-cache.tar.xz %D%/01db7d6a/three-primary.tar.xz %D%/01db7d6a/three-raised.tar.xz \
	%D%/level-6/one-killed.tar.xz %D%/level-6/one-stopped.tar.xz \
	%D%/level-6/three-killed.tar.xz %D%/level-6/three-stopped.tar.xz
