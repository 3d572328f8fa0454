package control

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/allocs"
)

func FuzzBackupAndRestoreEncodings(f *testing.F) {
	f.Add(codec.Encode(&Restore{Keyspace: []byte("shop"), Step: RestoreLoad, Page: []byte("page")}))
	f.Add(codec.Encode(&RestorePage{{Key: []byte("k"), Value: []byte("v"), Continued: true}}))
	f.Add(codec.Encode(&RestoreResult{Refusal: "no", RestoreState: RestoreState{Stage: Loading}}))
	f.Add(codec.Encode(&BackedUp{directory.BackupRecord{Time: 1, Groups: 1}}))
	f.Add(codec.Encode(&directory.RestoreKeyspaces{Target: []byte("a"), Source: []byte("b")}))
	f.Add(codec.Encode(&RestoreEnded{Cancelled: true}))
	f.Add(codec.Encode(&SteerRestore{Action: directory.CancelRestore}))
	f.Add(codec.Encode(&directory.StageRestore{RestoreKeyspaces: directory.RestoreKeyspaces{Target: []byte("a"), Source: []byte("b")}, Keyspaces: []directory.ShardKey{1}}))
	f.Add(codec.Encode(&directory.StagedRestore{RestoreGrant: directory.RestoreGrant{Target: "a"}, Reason: "none"}))
	f.Add(codec.Encode(&directory.RestoreTask{Phase: directory.RestoreChecking, Keyspaces: 1}))
	f.Fuzz(func(t *testing.T, raw []byte) {
		for _, v := range []codec.Value{&Restore{}, &RestorePage{}, &RestoreResult{}, &RestoreEnded{}, &BackedUp{}, &directory.RestoreKeyspaces{},
			&Stage{}, &SteerRestore{}, &directory.StageRestore{}, &directory.StagedRestore{}, &directory.RestoreTask{}} {
			allocs.Decoder(t, allocs.Default, raw, func(b []byte) {
				_ = codec.Decode(b, reflect.New(reflect.TypeOf(v).Elem()).Interface().(codec.Value))
			})
			if codec.Decode(raw, v) == nil && !bytes.Equal(codec.Encode(v), raw) {
				t.Errorf("%+v has two encodings", v)
			}
		}
	})
}
