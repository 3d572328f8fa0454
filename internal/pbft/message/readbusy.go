package message

import "github.com/tagma-db/tagma/internal/base/wire"

// busyMark is the digest of an item for which a replica had no time. No result has it.
var busyMark = wire.Digest{'b', 'u', 's', 'y'}

// MarkBusy says that an operation of an indexed read found the replica's round used up.
// The item is still one to retry.
func (x *ReadItem) MarkBusy() { x.Kind, x.Digest = ReadRetry, busyMark }

// IsBusy reports whether the item has the mark of MarkBusy.
func (x *ReadItem) IsBusy() bool { return x.Kind == ReadRetry && x.Digest == busyMark }

// HeldOffset is what MarkHeld adds to a nonce. No session asks so many questions.
const HeldOffset = 1 << 63

// MarkHeld turns an answer without items into a notice that the read waits for its client's share. The real
// answer follows. No question has the notice's nonce, so it never counts as an answer.
func (a *ReadAnswer) MarkHeld() { a.Nonce += HeldOffset }
