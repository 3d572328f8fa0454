package admin

import (
	"errors"
	"fmt"
	"net"
	"strings"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/files"
)

// CheckAddresses refuses a command that gives a node an invalid address or that of
// another node. Unless force is set, it also refuses a loopback or wildcard address
// if other nodes are remote, or one of them has that port.
func CheckAddresses(before, after []*directory.Node, force bool) error {
	for id, n := range after {
		if id < len(before) && before[id].Node == n.Node {
			continue
		}
		if err := errors.Join(files.CheckAddress(n.Address), files.CheckZone(n.Zone)); err != nil {
			return err
		}
		unchanged := id < len(before) && before[id].Address == n.Address
		for _, other := range after {
			switch {
			case other == n || other.State == directory.Removed:
			case strings.EqualFold(other.Address, n.Address):
				return fmt.Errorf("node %d is at %s", other.ID, n.Address)
			case force || unchanged || !isLocal(n.Address):
			case !isLocal(other.Address):
				return fmt.Errorf("node %d at %s cannot reach the local address %s (--force skips this check)", other.ID, other.Address, n.Address)
			case canonicalLocal.Replace(n.Address) == canonicalLocal.Replace(other.Address):
				return fmt.Errorf("%s is the address of node %d (%s)", n.Address, other.ID, other.Address)
			}
		}
	}
	return nil
}

var canonicalLocal = strings.NewReplacer("localhost:", "127.0.0.1:", "0.0.0.0:", "127.0.0.1:", "[::]:", "127.0.0.1:")

// isLocal reports whether an address is a loopback or wildcard one.
func isLocal(address string) bool {
	host, _, err := net.SplitHostPort(address)
	ip := net.ParseIP(host)
	return err == nil && (host == "localhost" || ip.IsLoopback() || ip.IsUnspecified())
}
