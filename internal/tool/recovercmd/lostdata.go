package recovercmd

import (
	"encoding/hex"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/state/loss"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/node"
)

// lostEntry is an item of `recover quorum --accept-damage -w json`. As in a dump, bytes that are
// no UTF-8 stand in base64, in the field whose name ends in 64.
type lostEntry struct {
	Group    uint64    `json:"group"`
	Keyspace string    `json:"keyspace,omitempty"`
	Hash     string    `json:"keyspace_hash,omitempty"`
	Kind     loss.Kind `json:"kind"`
	Key      string    `json:"key,omitempty"`
	Key64    []byte    `json:"key64,omitempty"`
	End      string    `json:"end,omitempty"`
	End64    []byte    `json:"end64,omitempty"`
	Name     string    `json:"name,omitempty"`
	Kept     bool      `json:"kept,omitempty"`
}

func lostEntries(items []node.LostData) []lostEntry {
	textOr64 := func(b []byte) (string, []byte) {
		if utf8.Valid(b) {
			return string(b), nil
		}
		return "", b
	}
	entries := make([]lostEntry, len(items))
	for i, x := range items {
		e := &entries[i]
		*e = lostEntry{Group: x.Group, Keyspace: x.Keyspace, Kind: x.Kind, Name: x.Name, Kept: x.Kept}
		e.Key, e.Key64 = textOr64(x.Key)
		e.End, e.End64 = textOr64(x.End)
		if x.Hash != (wire.Digest{}) {
			e.Hash = hex.EncodeToString(x.Hash[:])
		}
	}
	return entries
}

// describeLost returns the line of one item. It quotes all that a client has chosen.
func describeLost(x node.LostData) string {
	owner := health.DescribeKeyspace(x.Keyspace)
	if x.Hash == (wire.Digest{}) {
		owner = fmt.Sprintf("group %d", x.Group)
	} else if x.Keyspace == "" {
		owner = fmt.Sprintf("the keyspace with hash %x", x.Hash[:8])
	}
	if x.Kept {
		return fmt.Sprintf("%s keeps key %q, which may be outdated", owner, x.Key)
	}
	what := x.Name
	switch x.Kind {
	case loss.Key:
		what = fmt.Sprintf("key %q", x.Key)
	case loss.Range:
		if what = fmt.Sprintf("the keys from %q on", x.Key); len(x.End) > 0 {
			what += fmt.Sprintf(" and before %q", x.End)
		}
	case loss.Lease:
		what = "lease " + x.Name
	case loss.User, loss.Role:
		what = fmt.Sprintf("%s %q", x.Kind, x.Name)
	}
	return owner + " loses " + what
}

// tellLostData lists all that --accept-damage gives up.
func (p *Program) tellLostData(s *node.Salvaged) error {
	if len(s.LostData) == 0 {
		return nil
	}
	var lines []string
	count, kept := map[loss.Kind]int{}, 0
	for _, x := range s.LostData {
		lines = append(lines, "  "+describeLost(x))
		if x.Kept {
			kept++
		} else {
			count[x.Kind]++
		}
	}
	p.Notice("WARNING: damaged data is LOST: %d keys, %d key ranges, %d leases, %d users and %d roles",
		count[loss.Key], count[loss.Range], count[loss.Lease], count[loss.User], count[loss.Role])
	if kept > 0 {
		p.Notice("WARNING: %d more keys are kept, but may be OUTDATED; check them before applications use the cluster", kept)
	}
	return p.say("because of the damage:\n" + strings.Join(lines, "\n"))
}
