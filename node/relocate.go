package node

import (
	"context"
	"errors"
	"net"
	"syscall"
	"time"

	"github.com/tagma-db/tagma/internal/base/flow"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/internal/transport"
)

// relocateTimeout bounds the search for a new address by a node that cannot listen at its old one.
const relocateTimeout = 2 * time.Second

// listensAsRegistered reports whether the options leave it to the directory where a node listens.
func (f *folder) listensAsRegistered(o Options) bool {
	return o.Listen == "" && o.Addresses[f.ID] == ""
}

// noteAddress tells followAddress of the node's registered address. The caller holds the loop lock.
func (n *Node) noteAddress(dir *directory.Snapshot) {
	if self := dir.Node(n.folder.ID); self != nil && dir.Version > 0 && self.Key == n.peers.identity.Key() {
		select {
		case <-n.registered: // superseded
		default:
		}
		n.registered <- self.Address
	}
}

// followAddress also listens at each address that the operators give the running node, if
// this host has it. The earlier ones stay open for those who do not know of the change.
func (n *Node) followAddress(ctx context.Context) {
	wanted, warned := n.folder.Address, ""
	open := map[string]bool{wanted: true, n.peers.server.Addr().String(): true}
	var retry <-chan time.Time
	for pause := time.Second; ; {
		select {
		case address := <-n.registered:
			if address == wanted {
				continue
			}
			wanted, pause = address, time.Second
		case <-retry:
		case <-ctx.Done():
			return
		}
		if open[wanted] {
			continue
		}
		if at, err := net.ResolveTCPAddr("tcp", wanted); err == nil && (open[at.String()] || coversPort(n.peers.server.Addr(), at)) {
			n.o.Log.Info("already listening at the node's new address", "address", wanted)
			continue
		}
		options := n.peers.serverOptions()
		options.Listen = bindAddress(n.o.Log, wanted, n.memberAddresses(ctx), net.DefaultResolver.LookupHost)
		server, err := transport.Serve(options)
		if err == nil {
			defer func() { _ = server.Close() }() // the node is stopping
			open[wanted], open[server.Addr().String()] = true, true
			n.o.Log.Info("listening at the node's new address", "address", wanted)
			continue
		}
		if warned != wanted {
			n.o.Log.Warn("cannot listen at the node's new address; if it is another host's, move the node there", "address", wanted, "error", err)
		}
		warned, retry, pause = wanted, time.After(pause), flow.Backoff(pause, time.Second, time.Minute)
	}
}

// memberAddresses returns the registered addresses of the nodes that share a group with this one.
// It returns none if the node is stopping.
func (n *Node) memberAddresses(ctx context.Context) []string {
	var addresses []string
	if !n.inLoop(ctx, func() {
		for _, x := range n.peers.current() {
			addresses = append(addresses, x.address)
		}
	}) {
		return nil
	}
	return addresses
}

// relocated reports whether a node has failed to listen because its address was changed while
// it was down. It asks the other nodes, and saves the directory with the new address.
func relocated(ctx context.Context, o Options, failure error) bool {
	if !errors.Is(failure, syscall.EADDRNOTAVAIL) && !errors.Is(failure, syscall.EADDRINUSE) && !errors.As(failure, new(*net.DNSError)) {
		return false
	}
	lock, err := storage.LockDir(storage.Disk(), o.Dir)
	if err != nil {
		return false
	}
	defer func() { _ = lock.Close() }() // nothing is written to it
	f, err := openFolder(o.Dir)
	if err != nil || !f.listensAsRegistered(o) {
		return false
	}
	identity, err := transport.NewIdentity(f.Key)
	if err != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, relocateTimeout)
	defer cancel()
	for ctx.Err() == nil { // the first answer may come from a node that is behind too
		f.fetchDirectory(ctx, identity, o)
		if self := f.Directory.Node(f.ID); self != nil && self.Key == identity.Key() && self.Address != f.Address {
			o.Log.Info("the node's address has changed", "from", f.Address, "to", self.Address)
			return files.WriteDirectory(f.Path, f.Directory.Export()) == nil
		}
	}
	return false
}
