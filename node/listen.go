package node

import (
	"cmp"
	"log/slog"
	"net"
	"slices"

	"github.com/tagma-db/tagma/internal/base/advice"
	"github.com/tagma-db/tagma/node/internal/datadir"
	"github.com/tagma-db/tagma/placement"
	"github.com/tagma-db/tagma/transport"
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

// listen starts the node's server. It warns if that ends up on loopback although the
// cluster is not local: Debian, for one, resolves the host's own name to 127.0.1.1.
func listen(o Options, f *folder, server transport.ServerOptions) (*transport.Server, error) {
	conf, err := datadir.LastMembers(f.Genesis, f.Epochs)
	if err != nil {
		return nil, err
	}
	server.Listen = cmp.Or(o.Listen, o.Addresses[f.ID], f.Address)
	s, err := transport.Serve(server)
	if err != nil {
		return nil, advice.Refuse(advice.ForListen(err, "--listen"), "cannot listen for node %d: %w", f.ID, err)
	}
	remote := func(member placement.Node) bool { return !isLoopback(member.Address) }
	intended := isLoopback(cmp.Or(o.Listen, o.Addresses[f.ID]))
	if isLoopback(s.Addr().String()) && !intended && slices.ContainsFunc(conf.Nodes, remote) {
		o.Log.Warn("listening on loopback only, so other hosts cannot reach this node; use --listen or correct /etc/hosts",
			"address", server.Listen, "resolved", s.Addr().String())
	}
	return s, nil
}

// isLoopback reports whether a host:port names the loopback interface literally.
func isLoopback(address string) bool {
	name, _, err := net.SplitHostPort(address)
	return err == nil && (name == "localhost" || net.ParseIP(name).IsLoopback())
}
