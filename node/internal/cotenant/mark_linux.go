package cotenant

import (
	"bufio"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/tagma-db/tagma/internal/base/asowner"
)

// Mark shows a node to the others on its file system.
type Mark struct {
	fd         int
	start, end string // of the locked range, as the kernel prints them
}

// Join marks the file system of a directory for a cluster. totalBytes is the size that the caller has found for it.
// If the kernel gives another, the caller does not live within that file system's limits, and Join fails.
func Join(dir string, cluster []byte, totalBytes uint64) (*Mark, error) {
	var system unix.Statfs_t
	if err := unix.Statfs(dir, &system); err != nil {
		return nil, fmt.Errorf("statfs %s: %w", dir, err)
	}
	if system.Blocks*uint64(system.Frsize) != totalBytes {
		return nil, fmt.Errorf("%s has another size than its file system", dir)
	}
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_WRONLY|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, fmt.Errorf("cannot create a file without a name in %s: %w", dir, err)
	}
	const bits = 61 // of the start and of the length, whose sum must be a file offset
	sum := sha256.Sum256(cluster)
	lock := unix.Flock_t{Type: unix.F_WRLCK, Start: int64(binary.BigEndian.Uint64(sum[:]) >> (64 - bits))}
	lock.Len = 1 + rand.Int64N(1<<bits)
	if err := unix.FcntlFlock(uintptr(fd), unix.F_OFD_SETLK, &lock); err != nil {
		return nil, errors.Join(fmt.Errorf("cannot lock a file in %s: %w", dir, err), unix.Close(fd))
	}
	return &Mark{fd, strconv.FormatInt(lock.Start, 10), strconv.FormatInt(lock.Start+lock.Len-1, 10)}, nil
}

// Leave removes the mark.
func (m *Mark) Leave() { _ = unix.Close(m.fd) } // nothing was written

// Others returns the number of the cluster's other marks on the file system. It can take some milliseconds.
func (m *Mark) Others() (int, error) {
	locks, err := asowner.Open("/proc/locks")
	if err != nil {
		return 0, err
	}
	defer func() { _ = locks.Close() }()
	return m.count(locks)
}

// count reads lines such as "7: OFDLCK ADVISORY WRITE -1 fe:00:9977 1024 4095". Those of waiters have one more field.
func (m *Mark) count(locks io.Reader) (others int, _ error) {
	devices := map[string]string{} // by the end of the range, because a line may appear twice while the table changes
	lines := bufio.NewScanner(locks)
	for lines.Scan() {
		f := strings.Fields(lines.Text())
		if len(f) == 8 && f[1] == "OFDLCK" && f[3] == "WRITE" && f[6] == m.start {
			devices[f[7]], _, _ = strings.CutLast(f[5], ":")
		}
	}
	own, found := devices[m.end]
	if err := lines.Err(); err != nil || !found {
		return 0, errors.Join(errors.New("the table of locks lacks this node's"), err)
	}
	for end, device := range devices {
		if device == own && end != m.end {
			others++
		}
	}
	return others, nil
}
