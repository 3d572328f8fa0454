package salvage

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/test/codectest"
)

func TestClosingsOfAnOfferBeginAtTheFirstEpoch(t *testing.T) {
	codectest.Refuses(t, &Offer{}, &Offer{Closings: directory.Closings{First: 1}})
}
