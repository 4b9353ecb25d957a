dnl GoMsg: one server for Redis, Kafka and RabbitMQ clients.
AC_PREREQ([2.71])
AC_INIT([gomsg],[0.15.0])
AC_CONFIG_SRCDIR([src/base/err.h])
AC_CONFIG_AUX_DIR([build-aux])
AC_CONFIG_MACRO_DIRS([m4])
AM_INIT_AUTOMAKE([1.16 foreign subdir-objects dist-xz no-dist-gzip -Wall])
AM_SILENT_RULES([yes])

dnl The user's CFLAGS win; ours are only the default.
: ${CFLAGS="-O2 -g"}
AC_PROG_CC
AC_USE_SYSTEM_EXTENSIONS
AM_PROG_AR
AC_PROG_RANLIB
AC_SYS_LARGEFILE
PKG_PROG_PKG_CONFIG([0.29])
AS_IF([test -z "$PKG_CONFIG"],
      [AC_MSG_ERROR([pkg-config was not found (Debian package: pkg-config)])])

dnl What is on disk and between nodes is read in place, as this order of bytes has it; lengths and maps of files need the addresses.
AC_C_BIGENDIAN([AC_MSG_ERROR([$CC makes big-endian code: GoMsg runs on little-endian machines only (x86-64, arm64, riscv64, ppc64le)])],[],
               [AC_MSG_ERROR([the byte order of what $CC makes cannot be told; GoMsg needs little-endian])],
               [AC_MSG_ERROR([GoMsg is built for one architecture at a time])])
AC_CHECK_SIZEOF([void *])
AS_IF([test "$ac_cv_sizeof_void_p" != 8],
      [AC_MSG_ERROR([$CC makes code with addresses of $ac_cv_sizeof_void_p bytes: GoMsg needs a 64-bit system])])

dnl ---- switches ------------------------------------------------------------
AC_ARG_ENABLE([sanitize],
  [AS_HELP_STRING([--enable-sanitize=LIST],[build with sanitizers: address,undefined or thread])],
  [],[enable_sanitize=no])
AC_ARG_ENABLE([fuzz],
  [AS_HELP_STRING([--enable-fuzz],[build the fuzz targets with libFuzzer (clang); without it they are built as replay programs])],
  [],[enable_fuzz=no])
AC_ARG_ENABLE([coverage],
  [AS_HELP_STRING([--enable-coverage],[instrument for gcov])],
  [],[enable_coverage=no])
AC_ARG_ENABLE([werror],
  [AS_HELP_STRING([--enable-werror],[treat warnings as errors])],
  [],[enable_werror=no])
AC_ARG_ENABLE([debug],
  [AS_HELP_STRING([--enable-debug],[debug assertions (DCHECK, lock order) and -O1])],
  [],[enable_debug=no])

dnl The packages and the image are built with Debian 12's GCC 12, which calls C23 gnu2x.
AC_CACHE_CHECK([for the option that selects C23],[gm_cv_c23],
  [gm_cv_c23=none
   save_CFLAGS="$CFLAGS"
   for gm_option in -std=gnu23 -std=gnu2x; do
     CFLAGS="$save_CFLAGS $gm_option"
     AC_COMPILE_IFELSE([AC_LANG_PROGRAM([],[])],[gm_cv_c23=$gm_option; break])
   done
   CFLAGS="$save_CFLAGS"])
AS_IF([test "$gm_cv_c23" = none],
      [AC_MSG_ERROR([$CC does not support C23: use GCC 16 or clang 22])])

GM_CPPFLAGS=""
GM_CFLAGS="$gm_cv_c23 -Wall -Wextra -Wshadow -Wstrict-prototypes -Wvla -fno-strict-aliasing -fno-omit-frame-pointer"
GM_LDFLAGS=""
AS_IF([test "x$enable_werror" != xno], [GM_CFLAGS="$GM_CFLAGS -Werror"])
AS_IF([test "x$enable_debug" != xno],
      [GM_CPPFLAGS="$GM_CPPFLAGS -DGM_DEBUG=1"])
AS_IF([test "x$enable_coverage" != xno],
      [GM_CFLAGS="$GM_CFLAGS --coverage"
       CFLAGS="$CFLAGS -O0"
       GM_LDFLAGS="$GM_LDFLAGS --coverage"])
AS_IF([test "x$enable_sanitize" = xyes], [enable_sanitize="address,undefined"])
AS_IF([test "x$enable_sanitize" != xno],
      [GM_CFLAGS="$GM_CFLAGS -fsanitize=$enable_sanitize -fno-sanitize-recover=all"
       GM_LDFLAGS="$GM_LDFLAGS -fsanitize=$enable_sanitize"
       GM_CPPFLAGS="$GM_CPPFLAGS -DGM_SANITIZE=1"])
AS_IF([test "x$enable_fuzz" != xno],
      [AS_CASE([`$CC --version 2>/dev/null`],
               [*clang*],[],
               [AC_MSG_ERROR([--enable-fuzz needs CC=clang-22 (Debian packages: clang-22 libclang-rt-22-dev)])])
       GM_CFLAGS="$GM_CFLAGS -fsanitize=fuzzer-no-link"])
AM_CONDITIONAL([FUZZ],[test "x$enable_fuzz" != xno])

dnl clang checks the lock annotations of base/thread_annotations.h.
AC_MSG_CHECKING([whether $CC knows -Wthread-safety])
save_CFLAGS="$CFLAGS"; CFLAGS="$CFLAGS -Werror -Wthread-safety"
AC_COMPILE_IFELSE([AC_LANG_PROGRAM([],[])],
  [AC_MSG_RESULT([yes]); GM_CFLAGS="$GM_CFLAGS -Wthread-safety"],
  [AC_MSG_RESULT([no])])
CFLAGS="$save_CFLAGS"

dnl ---- libraries -----------------------------------------------------------
dnl GM_NEED(VARIABLE, pkg-config module, Debian package, what for)
AC_DEFUN([GM_NEED],
  [PKG_CHECK_MODULES([$1],[$2],[],
     [AC_MSG_ERROR([$2 was not found; it is needed for $4 (Debian package: $3)])])])
dnl GM_NEED_HEADER(VARIABLE, header, function, library, Debian package, what for)
AC_DEFUN([GM_NEED_HEADER],
  [AC_CHECK_HEADER([$2],[],
     [AC_MSG_ERROR([$2 was not found; it is needed for $6 (Debian package: $5)])])
   AC_CHECK_LIB([$4],[$3],[$1="-l$4"],
     [AC_MSG_ERROR([lib$4 was not found; it is needed for $6 (Debian package: $5)])])
   AC_SUBST([$1])])

GM_NEED([HIREDIS],[hiredis >= 0.14],[libhiredis-dev],[the RESP parser])
GM_NEED([LUA],[lua5.1 lua5.1-cjson lua5.1-bitop],[liblua5.1-0-dev lua-cjson-dev lua-bitop-dev],[scripts of the RESP front])
dnl See protocols/resp/scripting/lua_string_hash.c.
gm_static_lua='-l:liblua5.1-cjson.a -l:liblua5.1-bitop.a -l:liblua5.1.a -lm -ldl'
gm_saved_libs=$LIBS
LIBS="$gm_static_lua $LIBS"
PKG_CHECK_EXISTS([lua5.1 = 5.1.5],[AC_CHECK_FUNC([luaS_newlstr])])
LIBS=$gm_saved_libs
AS_IF([test "$ac_cv_func_luaS_newlstr" = yes],
  [LUA_LIBS="-Wl,--wrap=luaS_newlstr,--undefined=__wrap_luaS_newlstr $gm_static_lua"],
  [AC_MSG_WARN([no static library of Lua 5.1.5: scripts with many similar long strings will be slow])])
GM_NEED([ISAL],[libisal],[libisal-dev],[CRC32C and CRC64 checksums])
dnl The base library computes checksums, and every program links it.
LIBS="$ISAL_LIBS $LIBS"
GM_NEED([LZ4],[liblz4],[liblz4-dev],[lz4 record batches])
GM_NEED([ZSTD],[libzstd],[libzstd-dev],[zstd record batches])
GM_NEED([XXHASH],[libxxhash >= 0.8],[libxxhash-dev],[digests of strings])
GM_NEED([ZLIB],[zlib],[zlib1g-dev],[gzip record batches])
GM_NEED([YAML],[yaml-0.1],[libyaml-dev],[the configuration file])
GM_NEED([JANSSON],[jansson >= 2.14],[libjansson-dev],[JSON answers])
GM_NEED([SMARTCOLS],[smartcols],[libsmartcols-dev],[the tables of gomsgctl])
GM_NEED([CURL],[libcurl >= 7.87],[libcurl4-openssl-dev],[S3, token key downloads and the HTTP requests of gomsgctl])
LIBS="$CURL_LIBS $LIBS"
GM_NEED([UTF8PROC],[libutf8proc],[libutf8proc-dev],[UTF-8 validation, and case folding in search indexes])
LIBS="$UTF8PROC_LIBS $LIBS"
GM_NEED([EXPAT],[expat],[libexpat1-dev],[the responses of S3])
GM_NEED([CRYPTO],[libcrypto >= 3],[libssl-dev],[password hashes and node identities])
GM_NEED([SSL],[libssl >= 3 libcrypto],[libssl-dev],[TLS])
dnl Every connection may have TLS, so nearly every program needs it.
LIBS="$SSL_LIBS $LIBS"
GM_NEED([PCRE2],[libpcre2-8],[libpcre2-dev],[the patterns of policies])
dnl The topology reads its policies with these two, and nearly every program has a topology.
LIBS="$PCRE2_LIBS $JANSSON_LIBS $LIBS"
GM_NEED([MICROHTTPD],[libmicrohttpd >= 0.9.74],[libmicrohttpd-dev],[/metrics and the health checks])
GM_NEED_HEADER([EV_LIBS],[ev.h],[ev_run],[ev],[libev-dev],[the event loop])
GM_NEED_HEADER([SNAPPY_LIBS],[snappy-c.h],[snappy_compress],[snappy],[libsnappy-dev],[snappy record batches])
GM_NEED_HEADER([STEMMER_LIBS],[libstemmer.h],[sb_stemmer_new],[stemmer],[libstemmer-dev],[stemming in search indexes])
JEMALLOC_LIBS=""
AS_IF([test "x$enable_sanitize" = xno && test "x$enable_fuzz" = xno],
  [GM_NEED_HEADER([JEMALLOC_LIBS],[jemalloc/jemalloc.h],[malloc_stats_print],[jemalloc],[libjemalloc-dev],[memory allocation])
   AC_DEFINE([HAVE_JEMALLOC],[1],[memory comes from jemalloc])])
AC_SUBST([JEMALLOC_LIBS])

dnl For the tests only: without them `make check` says what is missing.
PKG_CHECK_MODULES([CRITERION],[criterion],[have_criterion=yes],[have_criterion=no])
PKG_CHECK_MODULES([RDKAFKA],[rdkafka],[have_rdkafka=yes],[have_rdkafka=no])
PKG_CHECK_MODULES([RABBITMQ],[librabbitmq],[have_rabbitmq=yes],[have_rabbitmq=no])
AM_CONDITIONAL([HAVE_CRITERION],[test "$have_criterion" = yes])
AM_CONDITIONAL([HAVE_RDKAFKA],[test "$have_rdkafka" = yes])
AM_CONDITIONAL([HAVE_RABBITMQ],[test "$have_rabbitmq" = yes])

AC_ARG_WITH([systemdsystemunitdir],
  [AS_HELP_STRING([--with-systemdsystemunitdir=DIR],[where gomsgd.service goes [$prefix/lib/systemd/system]])],
  [],[with_systemdsystemunitdir='${prefix}/lib/systemd/system'])
AC_SUBST([systemdsystemunitdir],[$with_systemdsystemunitdir])

AC_SUBST([GM_CPPFLAGS])
AC_SUBST([GM_CFLAGS])
AC_SUBST([GM_LDFLAGS])
AC_CONFIG_HEADERS([config.h])
AC_CONFIG_FILES([Makefile])
AC_OUTPUT

AS_ECHO(["
  gomsg $PACKAGE_VERSION
    compiler     $CC
    flags       $GM_CPPFLAGS $GM_CFLAGS $CFLAGS
    sanitizers   $enable_sanitize
    unit tests   $have_criterion
"])
