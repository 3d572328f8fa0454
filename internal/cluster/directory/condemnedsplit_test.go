package directory

import (
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

func TestTaskLeavesTheSplitOfACondemnedGroupAlone(t *testing.T) {
	d, err := splittingDirectory(t, protocol.Newest)
	if err != nil {
		t.Fatal(err)
	}
	g := d.Group(0)
	g.Successor = 1
	d.putGroup(g)
	want := g.Orders.Task
	if err := d.Run(&RunTask{DeleteKeyspace, []byte("b")}); err != nil {
		t.Fatal(err)
	}
	if got := d.Group(0).Orders.Task; !reflect.DeepEqual(got, want) {
		t.Errorf("the order has changed from %+v to %+v", want, got)
	}
}
