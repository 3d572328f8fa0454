package netns

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"
)

const (
	cgroupMount = "sys/fs/cgroup"
	// A short period makes a limited host slow. A long one would make it pause.
	periodMicros   = 20_000
	minQuotaMicros = 1_000 // the kernel's minimum
)

// cgroup is the directory of a host's CPU limit. The zero value is no limit.
type cgroup struct {
	dir     string
	unified bool // cgroup v2
}

// LimitCPU limits the processes that start on the host from now on to so many CPUs in
// total, at least 0.05. It fails if this machine's cgroups do not allow that.
func (h *Host) LimitCPU(cpus float64) error {
	quota := int(cpus * periodMicros)
	if quota < minQuotaMicros {
		return fmt.Errorf("a limit of %g CPUs is too low; give at least %g", cpus, float64(minQuotaMicros)/periodMicros)
	}
	if err := h.cgroup.limit(quota); err != nil {
		return fmt.Errorf("this machine's cgroups do not allow a CPU limit: %w; run without one", err)
	}
	return nil
}

func (c *cgroup) limit(quota int) error {
	if c.dir == "" {
		parent, err := cpuController(os.DirFS("/"))
		if err != nil {
			return err
		}
		dir, err := os.MkdirTemp("/"+parent.dir, "tagma-host-")
		if err != nil {
			return err
		}
		*c = cgroup{dir, parent.unified}
	}
	if c.unified {
		return c.write("cpu.max", fmt.Sprint(quota, periodMicros))
	}
	return errors.Join(c.write("cpu.cfs_period_us", fmt.Sprint(periodMicros)), c.write("cpu.cfs_quota_us", fmt.Sprint(quota)))
}

// cpuController finds the cgroup below which hosts get theirs. In v1 that is the program's
// own. In v2 it is the root, because no other may have both processes and limited children.
func cpuController(root fs.FS) (cgroup, error) { return controller(root, "cpu") }

func controller(root fs.FS, name string) (cgroup, error) {
	if enabled, err := fs.ReadFile(root, cgroupMount+"/cgroup.subtree_control"); err == nil {
		if !slices.Contains(strings.Fields(string(enabled)), name) {
			return cgroup{}, fmt.Errorf("the %s controller is not enabled in /%s", name, cgroupMount)
		}
		return cgroup{cgroupMount, true}, nil
	}
	own, err := fs.ReadFile(root, "proc/self/cgroup")
	if err != nil {
		return cgroup{}, err
	}
	for line := range strings.Lines(string(own)) {
		if f := strings.SplitN(strings.TrimSpace(line), ":", 3); len(f) == 3 && slices.Contains(strings.Split(f[1], ","), name) {
			return cgroup{dir: path.Join(cgroupMount, name, f[2])}, nil
		}
	}
	return cgroup{}, fmt.Errorf("no %s controller is mounted", name)
}

// LimitMemory creates a cgroup whose processes the kernel kills beyond some bytes of memory. A process
// joins it by writing its ID to the file procs. remove works once they have all ended.
func LimitMemory(bytes int64) (procs string, remove func() error, _ error) {
	parent, err := controller(os.DirFS("/"), "memory")
	if err != nil {
		return "", nil, err
	}
	dir, err := os.MkdirTemp("/"+parent.dir, "tagma-memory-")
	if err != nil {
		return "", nil, err
	}
	c := cgroup{dir, parent.unified}
	limit, swap, swapBytes := "memory.limit_in_bytes", "memory.memsw.limit_in_bytes", bytes
	if c.unified {
		limit, swap, swapBytes = "memory.max", "memory.swap.max", 0
	}
	if err := c.write(limit, fmt.Sprint(bytes)); err != nil {
		return "", nil, errors.Join(err, c.remove())
	}
	_ = c.write(swap, fmt.Sprint(swapBytes)) // a kernel that does not account for swap lacks the file
	return path.Join(dir, "cgroup.procs"), c.remove, nil
}

func (c cgroup) write(file, value string) error {
	return os.WriteFile(path.Join(c.dir, file), []byte(value), 0o644)
}

func (c cgroup) add(pid int) error {
	if c.dir == "" {
		return nil
	}
	if err := c.write("cgroup.procs", fmt.Sprint(pid)); !errors.Is(err, syscall.ESRCH) { // it may have ended already
		return err
	}
	return nil
}

func (c cgroup) remove() error {
	if c.dir == "" {
		return nil
	}
	return os.Remove(c.dir)
}
