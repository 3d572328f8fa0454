package main

import (
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func startGroup(cmd *exec.Cmd) error {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return cmd.Start()
}

func killGroup(cmd *exec.Cmd) {
	_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // the group is usually empty
}

// usage returns the CPU time and the resident bytes of a process, or zeros if it has ended.
func usage(cmd *exec.Cmd) (cpu time.Duration, resident int64) {
	const userTicks, systemTicks, residentPages, tick = 11, 12, 21, 10 * time.Millisecond // counted after the name; see proc(5)
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", cmd.Process.Pid))
	fields := strings.Fields(string(stat[strings.LastIndexByte(string(stat), ')')+1:]))
	if len(fields) <= residentPages {
		return 0, 0
	}
	number := func(at int) int64 {
		n, _ := strconv.ParseInt(fields[at], 10, 64) // the kernel writes decimal numbers
		return n
	}
	return time.Duration(number(userTicks)+number(systemTicks)) * tick, number(residentPages) * int64(os.Getpagesize())
}

// checkSandbox fails unless the checkout is read-only and the network is only a loopback.
func checkSandbox(root string) error {
	const write = 2
	if !errors.Is(syscall.Access(root, write), syscall.EROFS) {
		return errors.New("the checkout is writable")
	}
	interfaces, err := net.Interfaces()
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			return fmt.Errorf("the network has the interface %s", i.Name)
		}
	}
	return err
}
