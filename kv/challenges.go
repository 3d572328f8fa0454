package kv

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/machine"
)

// The open challenges of a client key share one row. Asking for one needs no password, but a key
// thus stores at most 6 KiB, displaces only its own challenges, and leaves no work for later slots.
//
//	challenges  8 6 client 32 → for each, oldest first: challenge 16, end 8
const (
	rulesChallenges = 6

	challengeBytes      = 16
	challengeEntryBytes = challengeBytes + 8
	challengeMillis     = 60_000
	maxChallenges       = 256 // the concurrent logins of 16 gateways that share a key
)

// challengeList is the open challenges of one client key during an ordered operation.
type challengeList struct {
	rows machine.Rows
	key  []byte // of the row
	now  int64  // the lease clock
}

func (s *store) challenges() challengeList {
	return challengeList{s.rows, rulesKey(rulesChallenges, string(s.client[:])), s.now}
}

// unexpired returns a copy of the entries that can still be used.
func (l challengeList) unexpired() (entries []byte) {
	stored, _ := l.rows.Get(l.key)
	for ; len(stored) >= challengeEntryBytes; stored = stored[challengeEntryBytes:] {
		if end := int64(binary.BigEndian.Uint64(stored[challengeBytes:])); l.now < end {
			entries = append(entries, stored[:challengeEntryBytes]...)
		}
	}
	return entries
}

// issue adds a challenge. It need not be secret, but it must be new. The sequence number tells slots
// apart, and so does the time if a recovery has lost some. The open challenges tell those of one slot
// apart, because no client signs a challenge before its slot is over.
func (l challengeList) issue(seq uint64) [challengeBytes]byte {
	entries := l.unexpired()
	var seed wire.Writer
	seed.U64(seq)
	seed.I64(l.now)
	seed.Raw(entries)
	sum := sha256.Sum256(seed.B)
	entries = binary.BigEndian.AppendUint64(append(entries, sum[:challengeBytes]...), uint64(l.now+challengeMillis))
	l.rows.Set(l.key, entries[max(0, len(entries)-maxChallenges*challengeEntryBytes):])
	return [challengeBytes]byte(sum[:])
}

// challengePosition returns where some entries have a challenge, or -1.
func challengePosition(entries []byte, challenge [challengeBytes]byte) int {
	for at := 0; at < len(entries); at += challengeEntryBytes {
		if [challengeBytes]byte(entries[at:]) == challenge {
			return at
		}
	}
	return -1
}

func (l challengeList) isOpen(challenge [challengeBytes]byte) bool {
	return challengePosition(l.unexpired(), challenge) >= 0
}

// consume deletes a challenge, and reports whether it was open.
func (l challengeList) consume(challenge [challengeBytes]byte) bool {
	entries := l.unexpired()
	at := challengePosition(entries, challenge)
	if at >= 0 {
		l.replace(slices.Delete(entries, at, at+challengeEntryBytes))
	}
	return at >= 0
}

func (l challengeList) replace(entries []byte) {
	if len(entries) == 0 {
		l.rows.Delete(l.key)
	} else {
		l.rows.Set(l.key, entries)
	}
}
