package restore

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"

	"github.com/tagma-db/tagma/internal/base/catalog"
	"github.com/tagma-db/tagma/internal/server/dynamo/schema"
	"github.com/tagma-db/tagma/internal/server/machineid"
	"github.com/tagma-db/tagma/internal/tool/admin/restorectx"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/node/internal/workcopy"
)

// A DynamoDB table returns with its schema, and so with its TTL. Within seconds, a gateway then deletes every item
// that has expired since the backup, which may be the very items for which the table was restored. Nobody could disable
// the TTL in time, because that takes a gateway too. So a restore warns before it changes anything, and can leave the TTL out.

// savedSchema is the schema of a DynamoDB table in a backup.
type savedSchema struct {
	*schema.Table
	stored []byte
}

// readSchema reports whether the backup has a DynamoDB table in a home.
func readSchema(saved keyspaceSource, home string) (savedSchema, bool, error) {
	d, err := openDataset(saved, home, true)
	if err != nil || d.table.Separator != schema.Separator {
		return savedSchema{}, false, err
	}
	pair, err := d.get(schema.Row)
	if err != nil || pair == nil {
		return savedSchema{}, false, err
	}
	decoded, notSchema := schema.Decode(pair.Value)
	return savedSchema{decoded, pair.Value}, notSchema == nil, nil
}

// randomVersion matches a row that ends with the version of a schema, as a gateway makes it.
var randomVersion = regexp.MustCompile(`[A-Z2-7]{26}$`)

// withoutTTL returns a row of the key-value machine, with the TTL removed if the row holds the schema. Spaces keep
// the value's length, on which it depends whether the machine stores it in the row of the version or of the change.
//
// A sweep that began before the restore still has the schema with the TTL, and may delete wherever a fence holds that schema's
// version. So the schema and the fences get other versions, which makes every gateway read the schema before it writes.
func (s savedSchema) withoutTTL(key, value []byte) []byte {
	from, to := kv.Machine{}.VerbatimRows()
	if bytes.HasPrefix(key, slices.Concat(from, schema.Fences.Key)) && randomVersion.Match(value) {
		return []byte(otherVersion(string(value)))
	}
	prefix, holdsSchema := bytes.CutSuffix(value, s.stored)
	if !holdsSchema || !(kv.Interval{Key: from, End: to}).Contains(key) {
		return value
	}
	next := s.Clone()
	next.TTL, next.Version = "", otherVersion(s.Version)
	edited := append(bytes.Clone(prefix), next.Encode()...)
	return append(edited, bytes.Repeat([]byte(" "), max(len(value)-len(edited), 0))...)
}

// otherVersion ends a version with a character that no gateway uses. It is not random, because a repeated restore must have the same plan.
func otherVersion(version string) string { return version[:len(version)-1] + "-" }

func (s savedSchema) ttlWarning(table string) string {
	return fmt.Sprintf("%s is a DynamoDB table with a TTL on attribute %q, so once it is restored, gateways delete all its items whose time has passed", table, s.TTL)
}

// checkSchema warns of what gateways will delete from the restored table, or has the plan leave its TTL out.
func (p *preparation) checkSchema(ctx context.Context) {
	if !p.command.Table {
		return
	}
	s, found, _ := readSchema(p.saved.rows, string(p.command.Source)) // the plan reads the same rows, and reports what is wrong with them
	switch {
	case !found:
	case s.Deleting:
		restorectx.Warn(ctx, fmt.Sprintf("the backup was taken during the deletion of %s, which gateways will finish once it is restored; to keep the table, restore an earlier backup", p.targetName()))
	case s.TTL == "":
	case restorectx.KeepsTTL(ctx):
		restorectx.Warn(ctx, s.ttlWarning(p.targetName())+"; to keep them, restore it with --no-ttl")
	default:
		p.plan.editShard = s.withoutTTL
	}
}

// WithTTLWarnings is for a backup that becomes a new cluster. The result also warns of each DynamoDB table that has a TTL.
func WithTTLWarnings(ctx context.Context, from workcopy.Source) workcopy.Source {
	if !restorectx.Warns(ctx) {
		return from
	}
	return func(work string) (*workcopy.State, error) {
		state, err := from(work)
		if err != nil || state.MachineCheck().Owner.Kind == machineid.Custom {
			return state, err
		}
		return state, warnOfTTLs(ctx, state)
	}
}

func warnOfTTLs(ctx context.Context, state *workcopy.State) error {
	contents, err := state.Contents(ctx)
	if err != nil {
		return err
	}
	saved := &savedKeyspaces{state: state}
	for _, d := range contents.Datasets {
		home, noTable := catalog.Home(d.Keyspace, d.Table)
		if noTable != nil {
			continue
		}
		if s, found, _ := readSchema(saved.rows, home); found && s.TTL != "" { // a table that is not whole must not stop the restore
			restorectx.Warn(ctx, s.ttlWarning(fmt.Sprintf("table %q of keyspace %q", d.Table, d.Keyspace))+
				"; to keep them, restore that table again with --table and --no-ttl before you start a gateway")
		}
	}
	return saved.close()
}
