package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/tagma-db/tagma/internal/lab/launch"
	"github.com/tagma-db/tagma/internal/lab/netns"
)

// lab owns the directories, ports, servers and clients of one workload.
type lab struct {
	dir                    string
	etcdBinary, raftBinary string
	toolBinary             string            // etcd's benchmark tool
	etcdutlBinary          string            // restores etcd's snapshots
	agentsBinary           string            // the hosts of a fleet
	dirs, ports            int               // handed out so far
	servers                []*launch.Process // in the order of their start
	clients                []func()          // closes one
	network                *netns.Network    // nil: everything runs on loopback
	loopback               *netns.Host       // whose loopback interface that is; nil: the machine's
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

// reserve keeps addresses from handing out the port of a server that has not started yet.
func (l *lab) reserve(address string) error {
	parsed, err := netip.ParseAddrPort(address)
	l.ports = max(l.ports, int(parsed.Port())+1-firstPort)
	return err
}

// listenAddress returns where a server with an address listens. In a namespace of its own, that is every address.
func (l *lab) listenAddress(address string) string {
	if l.loopback == nil {
		return address
	}
	return strings.Replace(address, "127.0.0.1", "0.0.0.0", 1)
}

// start runs one more server of a system. With a network, the i-th runs on the i-th host.
func (l *lab) start(s *system, args ...string) error {
	host := l.loopback
	if l.network != nil {
		host = l.network.Hosts[len(s.servers)]
	}
	server, err := l.startOn(host, args)
	if err == nil {
		s.servers = append(s.servers, server)
	}
	return err
}

// startOn runs a server on a host, or on loopback if that is nil.
func (l *lab) startOn(host *netns.Host, args []string) (*launch.Process, error) {
	if err := os.MkdirAll(l.dir, 0o755); err != nil {
		return nil, err
	}
	server, err := launch.Start(exec.Command(args[0], args[1:]...), filepath.Join(l.dir, fmt.Sprint(len(l.servers), ".log")), host.Start)
	if err == nil {
		l.servers = append(l.servers, server)
	}
	return server, err
}

func (l *lab) printLogs() {
	for _, server := range l.servers {
		text := server.Log()
		log.Printf("%s:\n%s", server.Cmd, text[max(0, len(text)-2000):])
	}
}

// stop ends all clients and servers.
func (l *lab) stop() {
	for _, closeClient := range l.clients {
		closeClient()
	}
	for _, server := range l.servers {
		server.Kill()
	}
	l.clients = nil
}

// clear ends them, and deletes their files.
func (l *lab) clear() error {
	l.stop()
	l.servers, l.ports = nil, 0
	return os.RemoveAll(l.dir)
}

func (l *lab) close() error {
	err := l.clear()
	if l.network != nil {
		err = errors.Join(err, l.network.Close())
	}
	return err
}

// patience bounds every wait for a server.
const patience = 5 * time.Minute

// await polls until try succeeds.
func await(ctx context.Context, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	return launch.Await(ctx, func() error { return try(ctx) })
}
