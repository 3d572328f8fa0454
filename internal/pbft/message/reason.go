package message

// Reason says why a message was ignored, a view left, or a replica accused.
type Reason uint8

// Reasons; package pbft documents each.
const (
	ReasonNone Reason = iota
	ReasonOldView
	ReasonWindow
	ReasonDuplicate
	ReasonRelayed
	ReasonUnwanted
	ReasonNull
	ReasonFarView
	ReasonJoining
	ReasonRate
	ReasonTimeout
	ReasonNewView
	ReasonJoin
	ReasonAbdication
	ReasonRestart
	ReasonStop
	ReasonDisk
	ReasonEquivocation
	ReasonBadBatch
	ReasonBadNewView
	ReasonDiverged
	ReasonReply
	ReasonSignature
	ReasonAmnesia
	ReasonFaults
	ReasonTime
	ReasonUnreadable
	ReasonUnproven
	ReasonReplaced
	ReasonSlow
	ReasonAlone
	ReasonZone
	ReasonConvicted
	reasonEnd
)

var reasonNames = [reasonEnd]string{"", "old view", "outside the window", "duplicate", "relayed",
	"unwanted", "null batch", "view too far ahead", "joining", "too many questions",
	"request timed out", "new view timed out", "f+1 replicas are in higher views", "primary abdicated",
	"primary restarted", "clean stop", "disk stalls", "equivocation", "invalid batch",
	"invalid new-view", "checkpoint differs from the stable one",
	"reply differs from f+1 others", "invalid signature", "amnesia", "more than f faults", "time too far from this clock",
	"state not readable", "accusation not proven", "replaced by another member", "primary is slow",
	"a replica is alone in a higher view", "another zone is preferred", "primary is convicted of lying"}

// String is the reason in words.
func (r Reason) String() string {
	if r >= reasonEnd {
		return "unknown"
	}
	return reasonNames[r]
}
