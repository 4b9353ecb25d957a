# Fault tests: what judges them, the rig and the load by themselves, and a short round of faults on real clusters; tests/fault/run has them all.
EXTRA_DIST += $(srcdir)/%D%/*.py $(srcdir)/%D%/*.c %D%/chore_matrix %D%/move_matrix %D%/run %D%/requirements.txt
