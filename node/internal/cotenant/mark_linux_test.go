package cotenant

import (
	"strings"
	"testing"
)

func TestOnlyWriteLocksOfTheClusterOnTheSameDeviceCount(t *testing.T) {
	const own = "1: OFDLCK ADVISORY  WRITE -1 fe:00:11 100 200\n"
	const rest = `2: OFDLCK ADVISORY  WRITE -1 fe:00:12 100 300
3: OFDLCK ADVISORY  WRITE -1 fe:00:12 100 300
3: -> OFDLCK ADVISORY  WRITE -1 fe:00:12 100 400
4: OFDLCK ADVISORY  WRITE -1 fe:01:13 100 500
5: OFDLCK ADVISORY  READ -1 fe:00:14 100 600
6: OFDLCK ADVISORY  WRITE -1 fe:00:15 101 700
7: POSIX  ADVISORY  WRITE 42 fe:00:16 0 EOF
`
	m := &Mark{start: "100", end: "200"}
	if others, err := m.count(strings.NewReader(rest + own)); others != 1 || err != nil {
		t.Errorf("it counts %d others (%v), want 1", others, err)
	}
	if _, err := m.count(strings.NewReader(rest)); err == nil {
		t.Error("a table without the node's own lock was accepted")
	}
}
