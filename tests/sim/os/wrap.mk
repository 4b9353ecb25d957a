# What the made-up operating system replaces. A program of the simulator has SIM_OS_SCHED among its sources and SIM_OS_WRAP_SCHED in its LDFLAGS;
# LIBS with libev use -l:libev.a, since the linker wraps only what is linked into the program.
SIM_OS_SCHED = %D%/clock.c %D%/clock.h %D%/real.h %D%/sched.c %D%/sched.h %D%/thread.c
SIM_OS_WRAP_SCHED = \
	-Wl,--wrap=syscall,--wrap=_exit,--wrap=abort \
	-Wl,--wrap=clock_gettime,--wrap=gettimeofday,--wrap=time,--wrap=nanosleep,--wrap=usleep,--wrap=getrandom,--wrap=getpid,--wrap=gettid \
	-Wl,--wrap=pthread_mutex_lock,--wrap=pthread_mutex_unlock,--wrap=pthread_once,--wrap=pthread_create,--wrap=pthread_join,--wrap=pthread_setname_np \
	-Wl,--wrap=pthread_rwlock_rdlock,--wrap=pthread_rwlock_wrlock,--wrap=pthread_rwlock_clockrdlock,--wrap=pthread_rwlock_unlock \
	-Wl,--wrap=pthread_cond_wait,--wrap=pthread_cond_timedwait,--wrap=pthread_cond_signal,--wrap=pthread_cond_broadcast \
	-Wl,--wrap=sem_wait,--wrap=sem_post,--wrap=sched_yield,--wrap=pthread_sigmask
SIM_OS_NET = %D%/net.c %D%/net.h %D%/net_calls.c %D%/net_private.h
SIM_OS_WRAP_NET = \
	-Wl,--wrap=socket,--wrap=socketpair,--wrap=bind,--wrap=listen,--wrap=accept4,--wrap=connect,--wrap=getsockopt,--wrap=setsockopt,--wrap=getsockname,--wrap=getpeername,--wrap=shutdown \
	-Wl,--wrap=recv,--wrap=send,--wrap=sendto,--wrap=sendmsg,--wrap=sendfile,--wrap=close,--wrap=fcntl,--wrap=read,--wrap=write \
	-Wl,--wrap=eventfd,--wrap=eventfd_read,--wrap=eventfd_write,--wrap=signalfd,--wrap=timerfd_create,--wrap=timerfd_settime \
	-Wl,--wrap=poll,--wrap=epoll_create1,--wrap=epoll_ctl,--wrap=epoll_wait
