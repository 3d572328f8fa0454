package auditlog

import (
	"cmp"
	"strings"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/placement"
	"github.com/tagma-db/tagma/internal/state/trail"
)

// maxSentence bounds the bytes of a command's text and of a refusal's.
const maxSentence = 8 << 10

// clusterOperation describes an operation of the cluster keyspace. It leaves out the members' own
// statements, which carry the pages of moves and are no client's doing.
func (f *formatter) clusterOperation(e *trail.Event) {
	_, tag := control.PeekOp(e.Op)
	if tag == control.TagWitness || tag == control.TagNotify {
		return
	}
	op, _ := control.DecodeOp(f.group, e.Op) // nil if it is malformed, or has the form of protocol 1
	if _, probe := op.(*control.Version); probe && e.Refusal == trail.None {
		return // commands send it only to see whether a group executes, and all but group 0 refuse it
	}
	f.begin(e)
	f.kind(clusterOpName(op))
	var proposal directory.Proposal
	switch op := op.(type) {
	case *control.Submit:
		proposal = op.Proposal
	case *control.Enable:
		proposal = op.Proposal
	case *control.Restore:
		f.restore(op)
	case *control.Stage:
		f.restore(&op.Restore)
	case *control.SteerRestore:
		f.word(fieldStep, restoreActionNames[op.Action])
	case *control.RestoreEnded:
		f.flag(fieldCancelled, op.Cancelled)
	case *control.Renew:
		f.hex(fieldOldKey, op.Old.Key[:])
		f.hex(fieldNewKey, op.New.Key[:])
	}
	if proposal.Command != nil {
		f.sentence(fieldCommand, proposal.Command.String())
	}
	if refusal := clusterRefusal(tag, e.Result); refusal != "" && e.Refusal == trail.None {
		f.word(fieldOutcome, "refused")
		f.sentence(fieldReason, refusal)
	} else {
		f.word(fieldOutcome, cmp.Or(refusalNames[e.Refusal], "ok"))
	}
	for _, s := range proposal.Signatures {
		if f.item() {
			f.kind("signature")
			f.hex(fieldOperator, s.Key[:])
		}
	}
	f.end()
}

func (f *formatter) restore(op *control.Restore) {
	f.escaped(fieldKeyspace, op.Keyspace)
	f.word(fieldStep, restoreStepNames[op.Step])
}

func (f *formatter) sentence(name, s string) {
	if len(s) > maxSentence {
		s = strings.ToValidUTF8(s[:maxSentence], "") + "..."
	}
	f.escaped(name, []byte(s))
}

// clusterRefusal returns the replicated text of a refusal, or "" for any other result.
func clusterRefusal(tag uint8, result []byte) string {
	var plain control.Result
	var restore control.RestoreResult
	var held control.Held
	var proof control.LieProofAnswer
	switch {
	case (tag == control.TagRestore || tag == control.TagStage) && codec.Decode(result, &restore) == nil:
		if !restore.Served {
			return cmp.Or(restore.Refusal, "the group does not serve the keyspace")
		}
		return restore.Refusal
	case tag == control.TagHoldParts && codec.Decode(result, &held) == nil:
		return held.Refusal
	case tag == control.TagGetLieProof && codec.Decode(result, &proof) == nil:
		if proof.Denied {
			return "only operators may read a proof"
		}
		return ""
	case tag != 0 && codec.Decode(result, &plain) == nil:
		return plain.Refusal
	case tag == control.TagListKeyspaces || tag == control.TagListEvents:
		return ""
	}
	if err := placement.ParseResult(result); err != nil {
		return err.Error()
	}
	return ""
}
