package health

import (
	"bytes"
	"context"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/route"
	"github.com/tagma-db/tagma/internal/tool/admin"
)

// maxHoldingPages bounds what one member can make HeldBy read.
const maxHoldingPages = 256

// Holdings name what a group stores, as single members claim. They are for display.
type Holdings struct {
	Known     bool     `json:"known"`     // a member has listed all of it
	Keyspaces []string `json:"keyspaces"` // ascending, without those of tables
	Tables    []string `json:"tables"`    // that have a part there, ascending, as KEYSPACE/TABLE
	Unnamed   int      `json:"unnamed"`   // keyspaces of which only the hash is stored
}

// HeldBy asks each member of a group for the keyspaces that the connection's key may see. It
// needs no quorum, and unites the answers, so that a liar can hide nothing. The names are untrusted text.
func HeldBy(ctx context.Context, conn *admin.Conn, s *directory.Snapshot, g *directory.Group) Holdings {
	h := Holdings{Keyspaces: []string{}, Tables: []string{}}
	unnamed := map[wire.Digest]bool{}
	for _, x := range Each(g.Seats.Nodes, func(id int) memberListing {
		return listMember(ctx, conn, route.Node{ID: id, Node: s.Node(id).Node}, g.ID)
	}) {
		h.Known = h.Known || x.whole
		for _, k := range x.keyspaces {
			switch home, inTable := shard.HomeOf(k.Name); {
			case !g.Ranges.Has(uint64(binary.BigEndian.Uint32(k.Hash[:]))):
			case k.Name == "":
				unnamed[k.Hash] = true
			case inTable:
				at := strings.LastIndexByte(home[:len(home)-1], '/')
				h.Tables = append(h.Tables, strings.TrimSuffix(home[:at], "/tables")+home[at:len(home)-1])
			default:
				h.Keyspaces = append(h.Keyspaces, k.Name)
			}
		}
	}
	slices.Sort(h.Keyspaces)
	slices.Sort(h.Tables)
	h.Keyspaces, h.Tables, h.Unnamed = slices.Compact(h.Keyspaces), slices.Compact(h.Tables), len(unnamed)
	return h
}

type memberListing struct {
	keyspaces []control.KeyspaceUsage
	whole     bool
}

func listMember(ctx context.Context, conn *admin.Conn, n route.Node, group uint64) (x memberListing) {
	var from wire.Digest
	for range maxHoldingPages {
		answer, _ := conn.Ask(ctx, n, group, &control.GetKeyspaces{From: from}) // a failure leaves the listing incomplete
		m, ok := answer.(*control.Keyspaces)
		if !ok || m.Page == nil {
			break
		}
		page, err := control.DecodeKeyspacePage(m.Page)
		if err != nil || page.More && bytes.Compare(page.Next[:], from[:]) <= 0 {
			break
		}
		if x.keyspaces, x.whole, from = append(x.keyspaces, page.Keyspaces...), !page.More, page.Next; x.whole {
			break
		}
	}
	return x
}
