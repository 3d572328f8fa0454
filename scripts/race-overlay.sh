#!/usr/bin/env bash
# Writes DIRECTORY/overlay.json for `go test -race -overlay`, which keeps tests in virtual time from
# crashing the race detector. The installed Go stays as it is.
#
#   scripts/race-overlay.sh DIRECTORY
#
# Go 1.26 gives all timers of a testing/synctest bubble one race context, which only one thread may use
# at a time. But a timer that is already due fires on the thread that reads or resets it. If two
# goroutines receive from time.After(0) at once, for example, they corrupt that context, and the process
# dies with SIGSEGV or "ThreadSanitizer: CHECK failed". https://go.dev/issue/78156 reports that symptom.
#
# The overlay is a copy of runtime/time.go with three changes to the function that fires a timer:
#
#  1. It leaves a bubble's context alone while it holds the timer's locks.
#  2. After releasing those, it takes a new lock and starts to use the context. No thread waits for
#     this lock while it holds another, so it cannot deadlock.
#  3. It releases the lock when the timer has fired.
#
# The detector does not see the runtime's locks, so the new one adds no happens-before edge. GOMAXPROCS=1
# would also prevent the crash, but would hide races such as a write just after an Unlock.
set -euo pipefail

directory=$(cd "${1:?usage: scripts/race-overlay.sh DIRECTORY}" && pwd)
original=$(go env GOROOT)/src/runtime/time.go
function='/^func .* unlockAndRun(/,/^}/'
known_checksum='1880668568 3837'

if [[ $(sed -n "${function}p" "$original" | cksum) != "$known_checksum" ]]; then
  echo "race: $(go env GOVERSION) fires timers differently, so its runtime is not patched." \
    "If TestDueTimers crashes, adapt scripts/race-overlay.sh." >&2
  echo '{}' >"$directory/overlay.json"
  exit
fi
if [[ $original == "$(go env GOMODCACHE)"/* ]]; then
  echo "race: Go allows no overlay for a toolchain in the module cache. Install $(go env GOVERSION), and put it first in PATH." >&2
  exit 1
fi

# The changes add no line, so stack traces keep their line numbers.
sed "$function{
  s/if tsLocal.raceCtx == 0/& \&\& bubble == nil/
  s/raceacquirectx(.*/if bubble == nil { & }/
  s/gp.bubble = bubble/&; enterBubbleRaceContext(t, bubble)/
  s/gp.bubble = nil/&; unlock(\&bubbleRaceLock)/
}" "$original" >"$directory/time.go"
cat >>"$directory/time.go" <<'EOF'

var bubbleRaceLock mutex

func enterBubbleRaceContext(t *timer, bubble *synctestBubble) {
	lock(&bubbleRaceLock)
	if !raceenabled {
		return
	}
	shared := &bubble.timers.raceCtx
	if *shared == 0 {
		*shared = racegostart(sys.GetCallerPC())
	}
	getg().racectx = *shared
	raceacquirectx(*shared, unsafe.Pointer(t))
}
EOF
printf '{"Replace": {"%s": "%s"}}\n' "$original" "$directory/time.go" >"$directory/overlay.json"
