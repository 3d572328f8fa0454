package directory_test

import (
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Operators sign the encoding, and a client without patterns may use every keyspace.
func TestEncodingOfClientsHasTheirRightsAndKeyspaces(t *testing.T) {
	sent, got := hosts(0, 2), &directory.PutClients{}
	sent.Keyspaces = []string{"a"}
	if err := codec.Decode(codec.Encode(sent), got); err != nil || !reflect.DeepEqual(got, sent) {
		t.Errorf("%+v arrives as %+v: %v", sent, got, err)
	}
}

func TestPieceHasPositionsAndKeyspaces(t *testing.T) {
	for piece, valid := range map[directory.Piece]bool{
		{Range: directory.Range{Hi: directory.Space}, Keyspaces: 1}:     true,
		{Range: directory.Range{Hi: directory.Space}}:                   false,
		{Range: directory.Range{Hi: directory.Space + 1}, Keyspaces: 1}: false,
		{Range: directory.Range{Lo: 5, Hi: 5}, Keyspaces: 1}:            false,
	} {
		if err := codec.Decode(codec.Encode(&piece), &directory.Piece{}); (err == nil) != valid {
			t.Errorf("%+v: %v", piece, err)
		}
	}
}
