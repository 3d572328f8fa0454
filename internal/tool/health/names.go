package health

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// DescribeKeyspace names a keyspace, a table or a shard in a sentence.
func DescribeKeyspace(name string) string { return catalog.Describe(name) }

// tableNote names the table that a keyspace belongs to, after the keyspace's own name. It is "" for any other keyspace.
func tableNote(keyspace string) string {
	if home, inTable := shard.HomeOf(keyspace); inTable {
		return " (" + DescribeKeyspace(home) + ")"
	}
	return ""
}

var quotedName = regexp.MustCompile(`"(?:\\.|[^"\\])*"`)

// withTableNotes appends the tableNote of each quoted name in a line. It is for the texts that operators sign or that
// are replicated. Scripts may search those, so their own wording stays in one piece.
func withTableNotes(line string) string {
	var notes []string
	for _, quoted := range quotedName.FindAllString(line, -1) {
		name, _ := strconv.Unquote(quoted) // "" if the text was cut
		notes = append(notes, tableNote(name))
	}
	return line + strings.Join(slices.Compact(notes), "")
}

// DescribeClient names a key in a sentence. The policy lacks the keys of nodes, operators and revoked clients.
func DescribeClient(s *directory.Snapshot, key auth.PublicKey) string {
	for _, c := range s.Policy.Clients {
		if c.Key == key {
			return "client " + catalog.Mention(c.Name)
		}
	}
	return fmt.Sprintf("key %.16s", key)
}

// DescribeClaim is a sentence that does not present the claim as a fact.
func DescribeClaim(s *directory.Snapshot, c Claim) string {
	return fmt.Sprintf("node %d claims a load of %.0f/s from %s on %s, which group %d does not confirm",
		c.Node, c.Load, DescribeClient(s, c.Client), DescribeKeyspace(c.Keyspace), c.Group)
}
