package embedding

import (
	"testing"

	"github.com/tagma-db/tagma/machine"
)

type (
	base        struct{ machine.Machine }
	pointerBase struct{ machine.Machine }
	marker      struct{}

	heir               struct{ base }
	heirOfPointer      struct{ *base }
	heirOfPointerBase  struct{ pointerBase }
	heirOfInterface    struct{ machine.Stateless }
	heirOfHeir         struct{ heir }
	genericHeir[T any] struct{ base }

	declarer               struct{ base }
	pointerDeclarer        struct{ base }
	genericDeclarer[T any] struct{ base }
	unmarked               struct{ machine.Machine }
	withMarker             struct {
		machine.Machine
		marker
	}
)

func (base) KeepsAllStateInRows()               {}
func (*pointerBase) KeepsAllStateInRows()       {}
func (marker) KeepsAllStateInRows()             {}
func (declarer) KeepsAllStateInRows()           {}
func (*pointerDeclarer) KeepsAllStateInRows()   {}
func (genericDeclarer[T]) KeepsAllStateInRows() {}

func TestInheritsStateless(t *testing.T) {
	for want, machines := range map[string][]machine.Machine{
		"embedding.base":        {heir{}, &heir{}, genericHeir[int]{}, struct{ base }{}},
		"*embedding.base":       {heirOfPointer{}},
		"embedding.pointerBase": {&heirOfPointerBase{}},
		"machine.Stateless":     {heirOfInterface{}},
		"embedding.heir":        {heirOfHeir{}},
		"":                      {base{}, &base{}, declarer{}, &declarer{}, &pointerDeclarer{}, genericDeclarer[int]{}, unmarked{base{}}, withMarker{}},
	} {
		for _, m := range machines {
			if from, inherits := InheritsStateless(m); from != want || inherits != (want != "") {
				t.Errorf("%T: got %q and %v, want %q", m, from, inherits, want)
			}
		}
	}
}
