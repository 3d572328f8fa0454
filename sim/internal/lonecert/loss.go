package lonecert

import (
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

// period is the distance between the slots that are hit, in even views.
const period = 4

// Loses reports whether a frame is lost, given whether its sender and its receiver are that replica.
func Loses(f *wire.Frame, fromHolder, toHolder bool) bool {
	r := wire.NewReader(f.Body)
	switch view := r.U64(); message.Kind(f.Kind) {
	case message.KindPrepare:
		return !toHolder && view%2 == 0 && r.U64()%period == 0
	case message.KindViewChange:
		return fromHolder && view%2 == 1
	}
	return false
}
