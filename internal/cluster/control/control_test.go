package control

import (
	"bytes"
	"reflect"
	"slices"
	"testing"

	"github.com/tagma-db/tagma/internal/base/auth"
	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/base/wire"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/state/twophase"
	"github.com/tagma-db/tagma/internal/test/allocs"
	"github.com/tagma-db/tagma/internal/test/mutation"
)

var cluster = wire.Digest{1}

func sampleMessages() []Message {
	text := []byte("text")
	row, certificate := directory.Row{Key: "h", Version: 2, Value: text}, directory.Certificate{Epoch: 1, Stable: text, Record: text, Path: text}
	return append(Messages(),
		&Hello{Version: 3, Probe: true},
		&GetDirectory{directory.Cursor{Epoch: 1, Version: 2, Key: "p"}},
		&GetDirectory{directory.Cursor{Policy: 3}},
		&DirectoryPage{directory.Update{Rows: []directory.Row{row}, More: true, Certificate: certificate}},
		&GetRoute{Epoch: 1, Keyspace: text},
		&Route{Certificate: certificate, Rows: []directory.Proof{{Row: row}}},
		&Refusal{Reason: Throttled, Keyspace: text},
		&GetCheckpoint{Epoch: 4},
		&Checkpoint{Certificate: certificate},
		&Vitals{Build: "v1", DiskFull: true, ClockMillis: 1, SyncMicros: 2, Groups: []GroupLoad{{3, 4, 5}}},
		&Links{UptimeMillis: 1, CPUDelayMillis: 2, Peers: []PeerTraffic{{Peer: Clients, Out: Flow{1, 2, 3}, In: Flow{4, 5, 6}, RetransmittedBytes: 7, DroppedFrames: 8, QueuedBytes: 9}}},
		&Report{directory.LoadReport{Number: 1, Total: directory.Usage{Bytes: 2, Load: 3}, Pieces: []directory.Piece{{Range: directory.Range{Hi: 2}, Keyspaces: 1}}}},
		&Latency{P50Micros: 1, P90Micros: 2, P99Micros: 3},
		&GetUnreached{WithinMillis: 1}, &Unreached{Members: []auth.PublicKey{{1}, {2}}},
		&Admission{Connections: 1, MaxConnections: 2, Waiting: 3, Reached: []string{ConnectionLimit}},
		&Usage{UptimeMillis: 1, CPUMicros: 2, PeakMemoryBytes: 3, DiskWriteBytes: 4, ReceivedBytes: 5, SentBytes: 6},
		&Recorded{Number: 1},
		&Disk{Disk: directory.Disk{Level: directory.Full, Bytes: 2}},
		&Sizes{Groups: []GroupSize{{1, directory.Usage{Bytes: 2, Load: 3}}}},
		&Sources{Loads: []SourceLoad{{Source{SourcePair, 1, "k", auth.PublicKey{2}}, 3, 4}, {Source{Kind: SourceClient, Client: auth.PublicKey{2}}, 3, 4}, {}}},
		&GetExport{Offset: 1},
		&Export{Size: 9, Digest: wire.Digest{1}, Offset: 5, Bytes: text, Problem: "none"},
		&GetState{Fetch: text},
		&State{Blob: text},
		&Rebuild{Attempt: 1, Stage: RebuildLossy, Bytes: 2, Problem: "none", Awaited: []int{3}, Root: wire.Digest{4}},
		&GetKeyspaces{From: wire.Digest{1}},
		&Keyspaces{Page: text},
		&Locks{List: []Lock{{"a", "b", 1, 2}}},
		&Clock{Host: 1, Earliest: 2, Latest: 3},
		&GetUnfinished{Ranges: directory.Everything()}, &Unfinished{List: []OpenTransaction{{"01", 2, "a", "b", true}}, More: true},
		&Relay{Request: text},
		&SubmitFor{Op: text},
		&Accuse{Proof: text, Sponsored: true},
		&Forward{Frame: text, Signature: text, Delegation: &auth.Delegation{Key: auth.PublicKey{1}, Expires: 2}},
		&Lineage{Files: [][]byte{text, text}},
		&Progress{Status: directory.Status{Number: 1, Phase: directory.Sealed}, Pages: 2, Digests: []wire.Digest{{3}}, Bytes: 4},
		&GetPage{Number: PageNumber(1, 2)},
		&Notices{Sender: 1, Repeat: true, List: []twophase.Notice{sampleNotice}},
		&Page{Bytes: text})
}

var sampleNotice = twophase.Notice{Link: twophase.Link{ID: twophase.ID{Deadline: 1, Hash: wire.Digest{2}}, From: "a", To: "b"}, Kind: twophase.Abort}

func sampleOps() []Op {
	return []Op{&Version{}, &Renew{directory.Renewal{New: directory.Signature{Bytes: []byte{1}}}},
		&Submit{Proposal: directory.Proposal{Expires: 5, Command: &directory.Resize{Size: 7}}},
		&Submit{Proposal: directory.Proposal{Command: &directory.PutClient{}}, Quiet: true}, &GetPolicy{}, &GetLieProof{Conviction: 1}, &HoldParts{Token: 1, Millis: 2},
		&Notify{List: []twophase.Notice{sampleNotice}},
		&ListEvents{directory.EventQuery{Kinds: 5, Before: 6, Limit: 7}},
		&Submit{Proposal: directory.Proposal{Command: &directory.Recover{Groups: []directory.Replacement{{Group: 1, Survivors: []int{2}, Members: []int{3}}}}}},
		&Attest{directory.Attestation{Group: 1, Ranges: directory.Everything(), Lossy: true, Fences: []directory.Signature{{Bytes: []byte{1}}}}},
		&Witness{Epoch: 2, Statements: []Statement{NewStatement(TopicPlan, 1, 2, []byte("plan"))}}}
}

func TestPackets(t *testing.T) {
	for _, m := range sampleMessages() {
		want := Packet{Group: 5, Nonce: 6, Body: m}
		f := want.Frame(cluster)
		if got, err := Decode(cluster, f); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%T: got %+v, %v", m, got.Body, err)
		}
		if _, err := Decode(wire.Digest{2}, f); err == nil {
			t.Errorf("another cluster accepted a %T", m)
		}
	}
	for _, m := range []Message{&Admission{Reached: make([]string, maxReached+1)}, &Admission{Reached: []string{"\x1b[2J"}},
		&Refusal{Reason: reasonEnd}, &Links{Peers: make([]PeerTraffic, MaxPeers+1)}, &Links{Peers: []PeerTraffic{{Peer: -3}}},
		&Report{directory.LoadReport{Total: directory.Usage{Bytes: -1}}}, &Report{directory.LoadReport{Pieces: make([]directory.Piece, 1)}}, &Disk{Disk: directory.Disk{Level: 4}},
		&Export{Size: MaxExport + 1}, &Export{Size: 1, Offset: 2}, &Export{Size: 2, Offset: 1, Bytes: []byte{1, 2}}, &Rebuild{Stage: rebuildStageEnd},
		&Notices{List: make([]twophase.Notice, 1)}, &Notices{List: slices.Repeat([]twophase.Notice{sampleNotice}, MaxNotices+1)},
		&Progress{Digests: make([]wire.Digest, Window+1)}, &Page{Bytes: make([]byte, 2*directory.MaxPageBytes)}} {
		if _, err := Decode(cluster, Packet{Body: m}.Frame(cluster)); err == nil {
			t.Errorf("a %T beyond its bounds was accepted", m)
		}
	}
}

// A donor offers up to MaxExport bytes. A builder that dropped its chunks would wait for ever.
func TestLastChunkOfTheLargestExportDecodes(t *testing.T) {
	m := &Export{Size: MaxExport, Offset: MaxExport - ExportChunk, Bytes: make([]byte, ExportChunk)}
	if _, err := Decode(cluster, Packet{Body: m}.Frame(cluster)); err != nil {
		t.Error(err)
	}
}

// A client ends a proven read with an error unless some replica's status is temporary.
func TestProvenReadIsRetriedWhileAReplicaMayCatchUp(t *testing.T) {
	passing := []ProofStatus{ProofBusy, ProofNoCheckpoint, ProofNotServed, ProofOtherPolicy}
	for s := range proofStatusEnd {
		if s.Temporary() != slices.Contains(passing, s) {
			t.Errorf("%q is temporary: %t", s.Error(), s.Temporary())
		}
	}
}

func TestOpsAreBoundToOneGroup(t *testing.T) {
	for _, want := range sampleOps() {
		raw := EncodeOp(7, want)
		if got, err := DecodeOp(7, raw); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%T: got %+v, %v", want, got, err)
		}
		if _, err := DecodeOp(0, raw); err == nil {
			t.Errorf("group 0 accepted a %T for group 7", want)
		}
	}
	if group, tag := PeekOp(wire.Encode(wire.Header{Kind: 0x80, Cluster: cluster}, nil).Raw()); group != 0 || tag != 0 {
		t.Errorf("an operation of protocol 1 has group %d and tag %d", group, tag)
	}
}

func FuzzDecode(f *testing.F) {
	for _, m := range sampleMessages() {
		f.Add(codec.Encode(&Packet{Body: m}))
	}
	for _, op := range sampleOps() {
		f.Add(EncodeOp(7, op))
	}
	f.Add(codec.Encode(&Result{Refusal: "no", Version: 1}))
	f.Add(codec.Encode(&Held{LastPart: 1, Locked: true, Keyspace: "a", Awaited: "b"}))
	f.Add(codec.Encode(&Traffic{Total: 3, Busiest: []KeyspaceLoad{{1, 2}, {3, 1}}}))
	f.Fuzz(func(t *testing.T, seed []byte) {
		allocs.Decoder(t, allocs.Default, seed, func(b []byte) {
			for _, v := range []codec.Value{&Packet{}, &Result{}, &Held{}, &Traffic{}} {
				_ = codec.Decode(b, v)
			}
			group, _ := PeekOp(b)
			_, _ = DecodeOp(group, b)
		})
		mutation.Around(t, seed, func(raw []byte) {
			for _, v := range []codec.Value{&Packet{}, &Result{}, &Held{}, &Traffic{}} {
				if codec.Decode(raw, v) == nil && !bytes.Equal(codec.Encode(v), raw) {
					t.Errorf("%x is a second encoding of %+v", raw, v)
				}
			}
			group, tag := PeekOp(raw)
			if op, err := DecodeOp(group, raw); err == nil && (op.Tag() != tag || !bytes.Equal(EncodeOp(group, op), raw)) {
				t.Errorf("%x, with tag %d, decodes to %+v", raw, tag, op)
			}
		})
	})
}
