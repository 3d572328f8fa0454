package directory_test

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/directory"
)

// Operators sign a command because of what its preview shows.
func TestPreviewAgreesWithTheCluster(t *testing.T) {
	f := newestFixture(t)
	asClient := func(number int) directory.Command {
		return &directory.PutClients{Keys: []directory.NamedKey{{Key: key(number)}}}
	}
	for i, x := range []struct {
		command directory.Command
		refused bool
	}{
		{asClient(operatorA), true},
		{asClient(5), true},
		{&directory.ReplaceNode{ID: 5, With: identity(operatorA)}, true},
		{asClient(stranger), false},
		{&directory.ReplaceNode{ID: 5, With: identity(stranger)}, true},
		{lostTwo(), false},
		{lostTwo(), false}, // a second attempt
	} {
		got, refusal := f.source.Preview(x.command, now)
		err := f.Run(x.command)
		f.publish()
		if (err != nil) != x.refused || fmt.Sprint(refusal) != fmt.Sprint(err) {
			t.Errorf("command %d: the preview says %v, and the cluster %v", i, refusal, err)
		} else if want := f.source.Snapshot; err == nil && (!reflect.DeepEqual(got.Policy, want.Policy) || !reflect.DeepEqual(got.Nodes, want.Nodes) ||
			!reflect.DeepEqual(got.Groups, want.Groups) || !reflect.DeepEqual(got.Recoveries, want.Recoveries)) {
			t.Errorf("command %d: the preview has another policy, node, group or recovery than the cluster", i)
		}
	}
}
