package multihost

import (
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/test/codectest"
)

// The records of a fence are all that a recovery learns of the votes of a condemned replica.
func TestExportKeepsItsRecords(t *testing.T) {
	sent, got := &Export{Records: [][]byte{{1, 2}, {3}}}, &Export{}
	if err := codec.Decode(codec.Encode(sent), got); err != nil || !reflect.DeepEqual(got, sent) {
		t.Errorf("%+v is read as %+v: %v", sent, got, err)
	}
	codectest.Refuses(t, sent, &Export{Records: [][]byte{{1}, {}}})
}
