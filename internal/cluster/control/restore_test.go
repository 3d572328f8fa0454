package control

import (
	"bytes"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

func FuzzBackupAndRestoreEncodings(f *testing.F) {
	f.Add(codec.Encode(&Restore{Keyspace: []byte("shop"), Step: RestoreLoad, Page: []byte("page")}))
	f.Add(codec.Encode(&RestorePage{{Key: []byte("k"), Value: []byte("v"), Continued: true}}))
	f.Add(codec.Encode(&RestoreResult{Refusal: "no", RestoreState: RestoreState{Stage: Loading}}))
	f.Add(codec.Encode(&BackedUp{directory.BackupRecord{Time: 1, Groups: 1}}))
	f.Add(codec.Encode(&directory.RestoreKeyspaces{Target: []byte("a"), Source: []byte("b")}))
	f.Add(codec.Encode(&RestoreEnded{Cancelled: true}))
	f.Fuzz(func(t *testing.T, raw []byte) {
		for _, v := range []codec.Value{&Restore{}, &RestorePage{}, &RestoreResult{}, &RestoreEnded{}, &BackedUp{}, &directory.RestoreKeyspaces{}} {
			if codec.Decode(raw, v) == nil && !bytes.Equal(codec.Encode(v), raw) {
				t.Errorf("%+v has two encodings", v)
			}
		}
	})
}
