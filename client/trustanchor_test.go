package client

import (
	"strings"
	"testing"

	"github.com/tagma-db/tagma/internal/test/allocs"
)

var exampleAnchor = TrustAnchor{Cluster: strings.Repeat("ab", 32), DirectoryVersion: 7, Epoch: 3, Members: strings.Repeat("cd", 32)}

func TestIncompleteAnchorsAreRefused(t *testing.T) {
	text := string(exampleAnchor.Encode())
	for _, x := range [][2]string{{`"epoch": 3,`, ""}, {`"epoch": 3`, `"epoch": 3, "epoch": 0`}, {`"epoch"`, `"era"`}, {": 3", ": null"}, {"7", "0"}, {"cdcd", "cd"}, {"abab", "xyxy"},
		{"anchor 1", "receipt 1"}, {"}", "}{}"}, {"}", "}" + strings.Repeat(" ", MaxTrustAnchor)}, {text, ""}} {
		if a, err := DecodeTrustAnchor([]byte(strings.Replace(text, x[0], x[1], 1))); err == nil {
			t.Errorf("%.20q changed to %.20q gives %+v", x[0], x[1], a)
		}
	}
	if _, err := VerifyReceiptWith(testGenesis(1), nil, ReceiptOptions{Anchor: &exampleAnchor}); err == nil || !strings.Contains(err.Error(), "anchor is from a cluster with another genesis") {
		t.Errorf("an anchor of another cluster: %v", err)
	}
}

// The directory keeps version 0 until group 0 orders its first request.
func TestAnchorOfANewCluster(t *testing.T) {
	want := TrustAnchor{Cluster: exampleAnchor.Cluster, Members: exampleAnchor.Members}
	if got, err := DecodeTrustAnchor(want.Encode()); err != nil || *got != want {
		t.Errorf("got %+v, %v", got, err)
	}
}

func FuzzTrustAnchor(f *testing.F) {
	f.Add(exampleAnchor.Encode())
	f.Fuzz(func(t *testing.T, text []byte) {
		allocs.Decoder(t, allocs.Text, text, func(b []byte) { _, _ = DecodeTrustAnchor(b) })
		if a, err := DecodeTrustAnchor(text); err == nil {
			if again, err := DecodeTrustAnchor(a.Encode()); err != nil || *again != *a {
				t.Errorf("%+v becomes %+v (%v)", a, again, err)
			}
		}
	})
}
