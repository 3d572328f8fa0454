package exec

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestBackupHoldsAMachineWithoutParts(t *testing.T) {
	x := &table{solo: newSolo(t, &toll{}), numbers: map[string]uint64{}}
	x.Founding.Policy.Put(directory.Client{Key: x.client.Public(), Rights: directory.Backup})
	x.batch()
	results, err := message.DecodeResults(x.ask(x.next(pbft.ClusterKeyspace, 2, control.EncodeOp(1, &control.HoldParts{}))).Result, 1)
	if err != nil {
		t.Fatal(err)
	}
	var held control.Held
	if err := codec.Decode(results[0], &held); err != nil || held.Refusal != "" || held.Locked {
		t.Errorf("the answer is %+v: %v", held, err)
	}
}
