package node

import (
	"syscall"

	"github.com/tagma-db/tagma/internal/cluster/control"
)

// processUsage returns the figures of the process, or none if the kernel refuses them.
func processUsage() control.Usage {
	const blockBytes, kibibyte = 512, 1024 // the units of getrusage(2)
	var r syscall.Rusage
	if syscall.Getrusage(syscall.RUSAGE_SELF, &r) != nil {
		return control.Usage{}
	}
	return control.Usage{
		CPUMicros:       uint64(r.Utime.Nano()+r.Stime.Nano()) / 1000,
		PeakMemoryBytes: uint64(r.Maxrss) * kibibyte,
		DiskWriteBytes:  uint64(r.Oublock) * blockBytes,
	}
}
