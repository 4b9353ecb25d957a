# shellcheck shell=sh
# Sourced by the run scripts of the simulators. Each step is one test, and a failure does not stop the others.
passed=0 failed=0

# Sets $tier from the script's arguments.
# shellcheck disable=SC2034
case "$*" in
"") tier=check ;;
--slow) tier=slow ;;
--long) tier=long ;;
*)
    echo "usage: $0 [--slow | --long]" >&2
    exit 2
    ;;
esac

step() {
    if "$@"; then
        passed=$((passed + 1))
        echo "ok - $*"
    else
        failed=$((failed + 1))
        echo "not ok - $*"
    fi
}

finish() {
    echo "$passed passed, $failed failed"
    exit $((failed > 0))
}
