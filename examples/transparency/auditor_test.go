package transparency_test

import (
	"math"
	"testing"

	"golang.org/x/mod/sumdb/tlog"

	"github.com/tagma-db/tagma/examples/transparency"
	"github.com/tagma-db/tagma/service"
	"github.com/tagma-db/tagma/service/servicetest"
)

func TestAuditorRefusesAnImpossibleSize(t *testing.T) {
	t.Parallel()
	boaster := service.New("transparency")
	transparency.Head.Handle(boaster, func(service.View, struct{}) (tlog.Tree, error) { return tlog.Tree{N: math.MaxInt64}, nil })
	auditor := &transparency.Auditor{Client: servicetest.Start(t, boaster).Client()}
	if err := auditor.Update(t.Context()); err == nil || auditor.Seen.N != 0 {
		t.Errorf("the auditor has accepted %d records: %v", auditor.Seen.N, err)
	}
}
