# Fault tests: what judges them, the rig and the load by themselves, and a short round of faults on real clusters; tests/fault/run has them all.
fault_tests = %D%/checkers_test.py %D%/rig_test.py %D%/load_test.py %D%/join_test.py %D%/clock_test.py %D%/slow_startup_test.py %D%/single_faults_test.py %D%/fault_test.py %D%/standby_runbook_test.py
TESTS += $(fault_tests)
EXTRA_DIST += $(fault_tests) %D%/checkers.py %D%/clock_shim.c %D%/faults.py %D%/history.py %D%/load.py %D%/load_amqp.py %D%/load_kafka.py \
	%D%/reconnecting_idle_client_pool.py %D%/disk_shim.c %D%/disks.py %D%/faults_clients.py %D%/faults_disk.py %D%/faults_kills.py %D%/faults_network.py \
	%D%/faults_resources.py %D%/faults_upgrade.py %D%/network_delay.py %D%/power_loss.py %D%/cluster_query_helpers.py %D%/slow_thread_start_shim.c \
	%D%/load_resp.py %D%/load_txn.py %D%/logs.py %D%/matrix_cli.py %D%/chore_matrix %D%/move_matrix %D%/reassignment_fixture.py %D%/netns.py %D%/rig.py %D%/rounds.py %D%/run %D%/failover_bench.py %D%/failover_client.py %D%/requirements.txt
