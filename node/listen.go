package node

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"time"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/internal/transport"
	"github.com/tagma-db/tagma/node/internal/datadir"
)

// checkSystem refuses to run a node on Windows, where it could not restart: recovery
// syncs files that it opened read-only. macOS and other Unix systems get a warning.
func checkSystem(goos string, log *slog.Logger) error {
	switch goos {
	case "linux":
	case "windows":
		return advice.Refuse("run the node in WSL 2 or a Linux container", "nodes are supported on Linux, and cannot run on Windows")
	default:
		log.Warn("untested operating system; nodes are supported on Linux", "os", goos)
	}
	return nil
}

// resolveTimeout bounds the lookups that decide where a node listens.
const resolveTimeout = 2 * time.Second

// listen starts the node's server.
func listen(o Options, f *folder, server transport.ServerOptions) (*transport.Server, error) {
	conf, err := datadir.LastMembers(f.Genesis, f.Epochs)
	if err != nil {
		return nil, err
	}
	if server.Listen = cmp.Or(o.Listen, o.Addresses[f.ID]); server.Listen == "" {
		var members []string
		for _, member := range conf.Nodes {
			members = append(members, member.Address)
		}
		server.Listen = bindAddress(o.Log, f.Address, members, net.DefaultResolver.LookupHost)
	}
	s, err := transport.Serve(server)
	if err != nil {
		return nil, advice.Refuse(advice.ForListen(err, "--listen"), "cannot listen for node %d: %w", f.ID, err)
	}
	return s, nil
}

// bindAddress returns where a node listens so that others reach it at its registered address.
//
// That is the address itself, unless it has a name that this host resolves to loopback. Debian, for
// one, maps the host's own name to 127.0.1.1, while other hosts get its real address from DNS. The
// node then listens on all interfaces. A cluster whose members all resolve to loopback runs on
// one machine and keeps its addresses: nobody has asked to expose it, and its nodes may share a port.
func bindAddress(log *slog.Logger, registered string, members []string, lookup func(context.Context, string) ([]string, error)) string {
	ctx, cancel := context.WithTimeout(context.Background(), resolveTimeout)
	defer cancel()
	resolvesToLoopback := func(address string) bool {
		name, _, _ := net.SplitHostPort(address)
		found, _ := lookup(ctx, name) // a name that does not resolve belongs to no host that is known to be this one
		return slices.ContainsFunc(found, func(ip string) bool { return net.ParseIP(ip).IsLoopback() })
	}
	if isLoopback(registered) || !resolvesToLoopback(registered) {
		return registered
	}
	remote := func(member string) bool { return !resolvesToLoopback(member) }
	if !slices.ContainsFunc(members, remote) {
		log.Warn("all members resolve to loopback, so other hosts cannot reach this node; if they must, use --listen", "address", registered)
		return registered
	}
	log.Info("this host resolves the node's name to loopback; listening on all interfaces", "address", registered)
	_, port, _ := net.SplitHostPort(registered)
	return ":" + port
}

// isLoopback reports whether a host:port means the loopback interface on every host.
func isLoopback(address string) bool {
	name, _, err := net.SplitHostPort(address)
	return err == nil && (loopbackName.MatchString(name) || net.ParseIP(name).IsLoopback())
}

// loopbackName matches the names of RFC 6761, and those that Debian and Red Hat add in /etc/hosts.
var loopbackName = regexp.MustCompile(`(?i)^((.+\.)?localhost|localhost[46]?(\.localdomain[46]?)?|ip6-localhost|ip6-loopback)\.?$`)

// coversPort reports whether a listener has the port of an address on all interfaces.
func coversPort(listener net.Addr, address *net.TCPAddr) bool {
	at, ok := listener.(*net.TCPAddr)
	return ok && at.IP.IsUnspecified() && at.Port == address.Port
}
