package twophase

import (
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/quorum"
)

const startSecond = start / 1000

func (k *keyspace) vote(m *Manifest, second int64, then string) {
	k.Prepare(m, Part{Keys: []Key{reads("k")}, Then: []byte(then), Second: second}, true)
}

func dated(n Notice, second int64) Notice {
	n.Second = second
	return n
}

// [I23]
func TestAllPartsGetTheLatestSecond(t *testing.T) {
	for _, x := range []struct {
		votes [3]int64
		want  int64
	}{{[3]int64{5, 7, 6}, 7}, {[3]int64{9, 7, 6}, 9}, {[3]int64{0, 7, 6}, 0}, {[3]int64{5, 0, 6}, 0}} {
		m, all := manifest(1, "a", "b", "c"), []*keyspace{newKeyspace(t, "a"), newKeyspace(t, "b"), newKeyspace(t, "c")}
		for i, k := range all {
			k.vote(m, x.votes[i], "then")
			k.at(start + 1)
		}
		for _, k := range all[1:] {
			all[0].Deliver(k.sent[0])
		}
		for _, k := range all[1:] {
			answer, _ := all[0].Answer(k.sent[0])
			k.Deliver(answer)
		}
		for _, k := range all {
			if !slices.Equal(k.seconds, []int64{x.want}) {
				t.Errorf("after the votes %v, %s applies with %v", x.votes, k.Keyspace, k.seconds)
			}
		}
	}
}

func TestPartThatOnlyReadsRaisesTheTime(t *testing.T) {
	for second, want := range map[int64]int{startSecond: 0, startSecond + 1: 1} {
		m, k := manifest(1, "a", "b"), newKeyspace(t, "b")
		k.vote(m, startSecond, "")
		if k.Deliver(dated(notice(m, "a", "b", CommitThen), second)); len(k.seconds) != want {
			t.Errorf("a decision of second %d calls the machine with %v", second, k.seconds)
		}
	}
}

// [I23]
func TestLiarNeitherDatesANoticeNorFillsItsRecord(t *testing.T) {
	m, k := manifest(1, "a", "b"), newKeyspace(t, "b")
	k.vote(m, 5, "then")
	state := func(seat int, second int64) {
		k.Witness(dated(notice(m, "a", "b", CommitThen), second), Seat{Size: quorum.Size(4), Index: seat})
	}
	state(0, 7)
	for second := range int64(100) {
		state(3, 8+second)
	}
	if r := k.record(m.ID()); r == nil || len(r.tallies) != 2 {
		t.Fatalf("after the statements of a member and a liar, the record is %+v", r)
	}
	if state(1, 7); !slices.Equal(k.seconds, []int64{7}) {
		t.Errorf("the part is applied with %v", k.seconds)
	}
}

// [I23]
func TestReadAtASecondWaitsForEarlierVotes(t *testing.T) {
	m, k := manifest(1, "a", "b"), newKeyspace(t, "a")
	k.Fair = true
	k.vote(m, startSecond, "then")
	admits := func(second int64) bool {
		admitted, _ := k.AdmitPast(second)
		if admitted == k.Waited() {
			t.Errorf("at second %d, admitted is %t, and so is Waited", second, admitted)
		}
		return admitted
	}
	k.at(start + 1000)
	if !admits(startSecond) || admits(startSecond+1) {
		t.Error("the read does not wait for exactly the votes before its second")
	}
	if last := k.sent[len(k.sent)-1]; last.Kind != Fence {
		t.Errorf("the read has not urged the part, which says %d", last.Kind)
	}
	if k.Deliver(dated(notice(m, "b", "a", VoteThen), startSecond)); !admits(startSecond + 1) {
		t.Error("the read waits for a part that is decided")
	}
}

func TestOnlyVotesAndCommitsHaveASecond(t *testing.T) {
	for kind := range kinds {
		for _, second := range []int64{-1, 0, 7, maxSecond + 1} {
			var got Notice
			n := dated(notice(manifest(1, "a", "b"), "a", "b", kind), second)
			valid := second == 0 || second == 7 && kind.dated()
			if err := codec.Decode(codec.Encode(&n), &got); (err == nil) != valid || valid && got != n {
				t.Errorf("%+v decodes as %+v, %v", n, got, err)
			}
		}
	}
}
