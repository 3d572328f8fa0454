package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"time"

	"github.com/tagma-db/tagma/internal/tool/netns"
)

// lab owns the directories, ports, servers and clients of one workload.
type lab struct {
	dir                    string
	etcdBinary, raftBinary string
	dirs, ports            int            // handed out so far
	servers                []*exec.Cmd    // in the order of their start
	clients                []func()       // closes one
	network                *netns.Network // nil: everything runs on loopback
}

func (l *lab) newDir() string {
	l.dirs++
	return filepath.Join(l.dir, fmt.Sprint(l.dirs))
}

// Servers listen below the ephemeral range, where no outgoing connection takes their port.
const firstPort, lastPort = 19_100, 19_999

// addresses returns n free addresses. With a network, the i-th is on the i-th host.
func (l *lab) addresses(n int) (addresses []string, err error) {
	for ; len(addresses) < n; l.ports++ {
		if firstPort+l.ports > lastPort {
			return nil, fmt.Errorf("no port from %d to %d is free", firstPort, lastPort)
		}
		if l.network != nil {
			addresses = append(addresses, l.network.Hosts[len(addresses)].Address(uint16(firstPort+l.ports)))
			continue
		}
		address := fmt.Sprint("127.0.0.1:", firstPort+l.ports)
		if probe, err := net.Listen("tcp", address); err == nil && probe.Close() == nil {
			addresses = append(addresses, address)
		}
	}
	return addresses, nil
}

func (l *lab) logPath(server int) string { return filepath.Join(l.dir, fmt.Sprint(server, ".log")) }

// start runs one more server of a system. With a network, the i-th runs on the i-th host.
func (l *lab) start(s *system, args ...string) error {
	var host *netns.Host
	if l.network != nil {
		host = l.network.Hosts[len(s.servers)]
	}
	if err := os.MkdirAll(l.dir, 0o755); err != nil {
		return err
	}
	output, err := os.Create(l.logPath(len(l.servers)))
	if err != nil {
		return err
	}
	defer func() { _ = output.Close() }() // the server has its own descriptor
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stderr = output
	if err := host.Start(cmd); err != nil {
		return err
	}
	l.servers, s.servers = append(l.servers, cmd), append(s.servers, cmd)
	return nil
}

func (l *lab) printLogs() {
	for i, server := range l.servers {
		if text, err := os.ReadFile(l.logPath(i)); err == nil {
			log.Printf("%s:\n%s", server, text[max(0, len(text)-2000):])
		}
	}
}

func (l *lab) close() error {
	for _, closeClient := range l.clients {
		closeClient()
	}
	for _, server := range l.servers {
		_ = stop(server, syscall.SIGKILL) // it may have stopped already
	}
	err := os.RemoveAll(l.dir)
	if l.network != nil {
		err = errors.Join(err, l.network.Close())
	}
	return err
}

func stop(server *exec.Cmd, signal syscall.Signal) error {
	if err := server.Process.Signal(signal); err != nil {
		return err
	}
	return server.Wait()
}

// patience bounds every wait for a server.
const patience = 5 * time.Minute

// await polls until try succeeds.
func await(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for {
		err := try(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(50 * time.Millisecond):
		}
	}
}
