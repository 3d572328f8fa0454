package catalog

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/base/shell"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

const (
	// IndexSuffix turns the name of a keyspace into that of the index of its tables.
	IndexSuffix = "/tables"
	// DescriptorKey is the key of the descriptor in a table's home.
	DescriptorKey = "descriptor"

	maxShardSuffix = 20   // bytes of ID-N or ID.X
	maxName        = 64   // characters
	maxDescriptor  = 1024 // bytes
)

// The formats of a descriptor.
const (
	Fixed   = 1
	Growing = 2 // every root has a header, and may split
	Ordered = 3 // it grows, and is a shard.Table that is Ordered
)

// orderedSuffix follows the name of an Ordered table in the index.
const orderedSuffix = "/"

// IndexKey returns the key under which the index lists a table.
func IndexKey(table string, ordered bool) []byte {
	if ordered {
		return []byte(table + orderedSuffix)
	}
	return []byte(table)
}

// NameOf returns the table that a key of the index lists.
func NameOf(key []byte) string { return strings.TrimSuffix(string(key), orderedSuffix) }

var validName = regexp.MustCompile(`^[\pL\pM\pN_.-]+$`) // a counted repetition takes milliseconds to compile, at every start

// BadName says why a table cannot have a name, and what to do.
type BadName struct{ Cause, Next string }

// Home returns the keyspace that holds the descriptor of a table.
func Home(keyspace, table string) (string, *BadName) {
	if utf8.RuneCountInString(table) > maxName || !validName.MatchString(table) {
		return "", &BadName{fmt.Sprintf("%.80q is not a valid table name", table), "use 1 to 64 letters, digits, dots, hyphens and underscores"}
	}
	home := keyspace + IndexSuffix + "/" + table + "/"
	if excess := len(home) + maxShardSuffix - message.MaxKeyspace; excess > 0 {
		return "", &BadName{fmt.Sprintf("the names of the keyspace and the table are %d bytes too long", excess), "shorten one of them"}
	}
	return home, nil
}

// TableOf returns the table to which a keyspace belongs by its name, as its home or as a shard, and the keyspace in which
// that table was created. The name alone does not show that such a table exists.
func TableOf(member string) (keyspace, table string, ok bool) {
	home, ok := shard.HomeOf(member)
	if !ok {
		return "", "", false
	}
	home = strings.TrimSuffix(home, "/")
	at := strings.LastIndexByte(home, '/')
	return strings.TrimSuffix(home[:at], IndexSuffix), home[at+1:], true
}

// CompactCommand returns the command line that deletes all history of the table with a home.
func CompactCommand(home string) string { return Command("compact", home, "--keep", "0") }

// Command returns the command line that applies a subcommand of `tagma table` to the table with a home.
// It always names the keyspace, because another keyspace may have a table of the same name.
func Command(subcommand, home string, flags ...string) string {
	keyspace, table, _ := TableOf(home)
	all := " --keyspace=" + shell.Word(keyspace)
	if len(flags) > 0 {
		all = " " + shell.Line(flags...) + all
	}
	return "tagma table " + shell.Word(subcommand) + " " + shell.Operand(table, all)
}

// OpenTable is a table without authentication.
type OpenTable struct {
	Name     string `json:"name"`
	DynamoDB bool   `json:"dynamodb,omitempty"` // that API has no users, so it cannot use a table with authentication
}

// ProtectCommands returns the command lines that enable authentication in an existing table, in their order.
func ProtectCommands(keyspace, table string) []string {
	flags := " --table=" + shell.Word(table) + " --keyspace=" + shell.Word(keyspace)
	return []string{"tagma user add root" + flags, "tagma user grant-role root root" + flags, "tagma auth enable" + flags}
}

// Describe names a keyspace in a sentence. A table's home stands for the table, as in "table orders of keyspace shop".
// The result is one line of printable text, whatever the name.
func Describe(name string) string {
	parent, table, inTable := TableOf(name)
	if !inTable {
		return fmt.Sprintf("keyspace %q", name)
	}
	text := fmt.Sprintf("table %s of keyspace %s", Mention(table), Mention(parent))
	if id := name[strings.LastIndexByte(name, '/')+1:]; id != "" {
		return fmt.Sprintf("shard %s of %s", Mention(id), text)
	}
	return text
}

// Mention quotes a name for a sentence, unless it is one plain word.
func Mention(name string) string {
	if shell.Word(name) == name {
		return name
	}
	return strconv.Quote(name)
}

// Descriptor is the stored description of a table.
type Descriptor struct {
	Format     int    `json:"format"`
	ID         string `json:"id"`
	Roots      int    `json:"shards"`
	Separator  string `json:"route_separator"`
	RouteDepth int    `json:"route_depth"`
}

// Decode reads a descriptor, and reports whether it is valid and of a known format.
func Decode(raw []byte) (d Descriptor, ok bool) {
	ok = len(raw) <= maxDescriptor && json.Unmarshal(raw, &d) == nil
	table := d.Table("/")
	return d, ok && d.Format >= Fixed && d.Format <= Ordered && table.Valid()
}

// Table returns what the headers of the shards have in common.
func (d Descriptor) Table(home string) shard.Table {
	return shard.Table{Home: home, ID: d.ID, Roots: d.Roots, Separator: d.Separator, RouteDepth: d.RouteDepth, Ordered: d.Format == Ordered}
}
