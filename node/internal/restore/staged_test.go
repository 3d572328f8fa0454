package restore

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/base/outcome"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
)

var premises = []directory.RestorePremise{directory.NoPremise, directory.EmptyTarget, directory.SameAccess}

func stagedWith(premise directory.RestorePremise) *stagedDriver {
	return &stagedDriver{premise: premise, keyspaceRestore: &keyspaceRestore{
		KeyspaceRestore: KeyspaceRestore{Proposals: []string{"file"}},
		command:         &directory.RestoreKeyspaces{Target: []byte("shop"), Plan: wire.Digest{1}},
		plan:            restorePlan{keyspaces: []*plannedKeyspace{{name: "shop"}}},
		wasEmpty:        true,
	}}
}

// Under another premise, a right that is revoked during the upload would return with the switch.
func TestKeptAccessResumesOnlyAnUploadThatGuardsIt(t *testing.T) {
	d := stagedWith(directory.SameAccess)
	for _, premise := range premises {
		open := &directory.StagedRestore{RestoreGrant: directory.RestoreGrant{Plan: d.command.Plan}, Phase: directory.RestoreUploading, Premise: premise}
		if got, want := d.canResume(open), premise == directory.SameAccess; got != want {
			t.Errorf("an upload with premise %d: resumed = %t, want %t", premise, got, want)
		}
	}
}

// The digest of a staged restore does not cover its premise.
func TestSignedProposalNeedsThePremiseOfTheRun(t *testing.T) {
	for _, own := range premises {
		for _, signed := range premises {
			if err := stagedWith(own).checkSigned(stagedWith(signed).stageCommand()); (err == nil) != (own == signed) {
				t.Errorf("a run with premise %d and a proposal with premise %d: %v", own, signed, err)
			}
		}
	}
}

// The approval has changed the cluster, which decides the exit code. The message must not suggest that data has changed.
func TestCancelledRestoreReportsOnlyItsTraceInTheHistory(t *testing.T) {
	var r outcome.Record
	outcome.Note(outcome.With(t.Context(), &r), outcome.Made)
	v := r.Judge(notRestored("repeat the command", "another restore was approved"))
	const want = "the restore was cancelled and its target is unchanged, because another restore was approved; the attempt remains in the cluster's history"
	if v.Code != outcome.ExitUnknown || v.Cause != want || v.Next != "repeat the command" {
		t.Errorf("got %+v, want exit code 3 and %q", v, want)
	}
}

func TestCancellationLeavesAnotherTargetsRestoreAlone(t *testing.T) {
	other := &directory.StagedRestore{Phase: directory.RestoreUploading}
	other.Target = "books"
	err := stagedWith(directory.NoPremise).cancelRunning(t.Context(), other)
	if err == nil || !strings.Contains(err.Error(), "no running restore") {
		t.Errorf("got %v", err)
	}
}
