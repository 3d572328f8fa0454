package restore

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tagma-db/tagma/internal/base/shard"
	"github.com/tagma-db/tagma/internal/state/storage"
	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
)

// rowsAfter runs steps such as "a=1", "-a" for a delete, and "@3" for a compaction.
func rowsAfter(t *testing.T, steps string) machine.Rows {
	rows := storage.NewMemRows()
	for step := range strings.FieldsSeq(steps) {
		key, value, _ := strings.Cut(step, "=")
		var op kv.Op = kv.Put{Key: []byte(key), Value: []byte(value)}
		switch step[0] {
		case '-':
			op = kv.DeleteRange{Interval: kv.Key([]byte(step[1:]))}
		case '@':
			op = kv.Compact{Revision: int64(step[1] - '0')}
		}
		raw := kv.Machine{}.Execute(rows, machine.Call{Protocol: machine.ProtocolOf(rows), Op: op.Encode()})
		if result, err := kv.DecodeResult(raw); err != nil || result.Code != kv.CodeOK {
			t.Fatalf("%s: %v, %v", step, result.Code, err)
		}
	}
	return rows
}

func datasetOf(table shard.Table, leaves map[shard.Place]machine.Rows) *dataset {
	d := &dataset{table: table, byPlace: map[shard.Place]*leaf{}}
	for place, rows := range leaves {
		d.addLeaf("", place, rows)
	}
	return d
}

// describeDifference returns the effects in alphabetical order, and then the writes in theirs.
func describeDifference(t *testing.T, saved, present *dataset) string {
	var effects, writes []string
	d := &difference{
		key: func(effect Effect, key []byte) error {
			effects = append(effects, fmt.Sprintf("%s %s", effect, key))
			return nil
		},
		save: func(key, value []byte, _ time.Time) error {
			writes = append(writes, fmt.Sprintf("%s=%s", key, value))
			return nil
		},
	}
	d.saved, d.present = saved, present
	if err := d.report(t.Context()); err != nil {
		t.Fatal(err)
	}
	slices.Sort(effects)
	if d.historyCompacted {
		writes = append(writes, "(compacted)")
	}
	return strings.Join(effects, ", ") + "; " + strings.Join(writes, " ")
}

func TestDryRunOfAKeyspace(t *testing.T) {
	const backup = "a=1 b=1 " // revisions 2 and 3
	for present, want := range map[string]string{
		backup:                        "; ",
		backup + "a=2 c=1 a=bad -b":   "delete c, overwrite a, recreate b; a=2 c=1 a=bad",
		backup + "c=1 -c":             "; c=1",
		backup + "a=2 a=1":            "; a=2 a=1",
		backup + "@3 a=2":             "overwrite a; a=2",
		backup + "c=1 a=2 a=3 a=4 @6": "delete c, overwrite a; c=1 a=3 a=4 (compacted)",
		"c=1":                         "delete c, recreate a, recreate b; c=1", // another history
		"":                            "recreate a, recreate b; ",
	} {
		keyspace := func(steps string) *dataset {
			return datasetOf(shard.Table{}, map[shard.Place]machine.Rows{{}: rowsAfter(t, steps)})
		}
		if got := describeDifference(t, keyspace(backup), keyspace(present)); got != want {
			t.Errorf("%s: got %q, want %q", present, got, want)
		}
	}
}

func TestDryRunListsAKeyThatHasOnlyGainedALease(t *testing.T) {
	saved, present := rowsAfter(t, "a=1"), rowsAfter(t, "a=1")
	for _, op := range []kv.Op{kv.Grant{ID: 7, TTL: 60}, kv.Put{Key: []byte("a"), Value: []byte("1"), Lease: 7}} {
		kv.Machine{}.Execute(present, machine.Call{Protocol: machine.ProtocolOf(present), Op: op.Encode()})
	}
	keyspace := func(rows machine.Rows) *dataset {
		return datasetOf(shard.Table{}, map[shard.Place]machine.Rows{{}: rows})
	}
	if got := describeDifference(t, keyspace(saved), keyspace(present)); got != "overwrite a; a=1" {
		t.Errorf("got %q", got)
	}
}

// The history has lost the put of the key a, and still has that of b.
func TestSavedValueKeepsItsExpiryAfterACompaction(t *testing.T) {
	present, granted := storage.NewMemRows(), time.Now().UnixMilli()
	for _, op := range []kv.Op{kv.Grant{ID: 7, TTL: 3600}, kv.Put{Key: []byte("a"), Lease: 7}, kv.Put{Key: []byte("b"), Lease: 7}, kv.Compact{Revision: 3}} {
		kv.Machine{}.Execute(present, machine.Call{Protocol: machine.ProtocolOf(present), Time: granted, Op: op.Encode()})
	}
	var keys string
	d := &difference{save: func(key, _ []byte, expires time.Time) error {
		if keys += string(key); !expires.Equal(time.UnixMilli(granted).Add(time.Hour)) {
			t.Errorf("key %s expires at %v", key, expires)
		}
		return nil
	}}
	d.saved = datasetOf(shard.Table{}, map[shard.Place]machine.Rows{{}: rowsAfter(t, "")})
	d.present = datasetOf(shard.Table{}, map[shard.Place]machine.Rows{{}: present})
	if err := d.report(t.Context()); err != nil || keys != "ab" || !d.historyCompacted {
		t.Errorf("the keys %q are saved (%v); the history is compacted: %t", keys, err, d.historyCompacted)
	}
}

func TestDryRunOfATableThatHasSplit(t *testing.T) {
	table := shard.Table{Home: "t/", ID: "aaaaaaaaaaaa", Roots: 1}
	var keys [2]string // one for each half
	for key := 'a'; keys[0] == "" || keys[1] == ""; key++ {
		keys[table.Locate([]byte{byte(key)}).Bit(0)] = string(key)
	}
	left, right, root := keys[0], keys[1], shard.Place{}
	saved := datasetOf(table, map[shard.Place]machine.Rows{root: rowsAfter(t, left+"=1 "+right+"=1")})
	halves := map[shard.Place]machine.Rows{ // each continues from revision 3
		root.Child(0): rowsAfter(t, left+"=0 "+left+"=1"),
		root.Child(1): rowsAfter(t, right+"=0 "+right+"=1 "+right+"=2 "+right+"=3"),
	}
	if got, want := describeDifference(t, saved, datasetOf(table, halves)), fmt.Sprintf("overwrite %s; %[1]s=2 %[1]s=3", right); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if got := describeDifference(t, saved, datasetOf(shard.Table{}, nil)); strings.Count(got, "recreate") != 2 {
		t.Errorf("after the table's deletion: %q", got)
	}
}
