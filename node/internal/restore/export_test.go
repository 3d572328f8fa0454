package restore

import (
	"context"
	"errors"

	"github.com/tagma-db/tagma/kv"
	"github.com/tagma-db/tagma/machine"
	"github.com/tagma-db/tagma/node/internal/backup"
)

// CountSaved returns the number of keys in keyspaces of a backup, as a restore of them reads them.
func CountSaved(dir, work string, names ...string) (counts []int64, err error) {
	s, err := backup.Open(context.Background(), nil, dir)(work)
	if err != nil {
		return nil, err
	}
	saved := &savedKeyspaces{state: s}
	defer func() { err = errors.Join(err, saved.close()) }()
	for _, name := range names {
		rows, _, err := saved.rows(name)
		if err != nil {
			return nil, err
		}
		raw, _, _ := kv.Machine{}.Read(rows, machine.Call{Keyspace: []byte(name), Op: kv.Range{Interval: kv.Interval{Key: []byte{0}, End: []byte{0}}, CountOnly: true}.Encode()})
		r, err := kv.DecodeResult(raw)
		if err != nil {
			return nil, err
		} else if r.Code != kv.CodeOK {
			return nil, r.Code
		}
		counts = append(counts, r.Reply.(kv.RangeReply).Count)
	}
	return counts, nil
}
