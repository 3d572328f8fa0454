package control

import (
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
)

func TestTrailingFieldsSurviveEncoding(t *testing.T) {
	name, op := []byte("k"), []byte("op")
	for _, x := range []struct{ sent, got codec.Value }{
		{&Query{Keyspace: name, Op: op, Delegate: true}, &Query{}},
		{&Query{Keyspace: name, Op: op, Receipt: true}, &Query{}},
		{&GetRoute{Epoch: 1, Keyspace: name, Policy: 7}, &GetRoute{}},
		{&Locks{List: []Lock{{Keyspace: "k"}}, Spare: "of a later release"}, &Locks{}},
	} {
		if err := codec.Decode(codec.Encode(x.sent), x.got); err != nil || !reflect.DeepEqual(x.got, x.sent) {
			t.Errorf("%+v arrives as %+v: %v", x.sent, x.got, err)
		}
	}
}
