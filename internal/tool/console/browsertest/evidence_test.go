package browsertest

import (
	"path/filepath"
	"testing"

	"github.com/tagma-db/tagma/internal/test/testcluster"
)

// seeForgedRoots checks every proof against node 2, which changes the first byte of each root that it signs.
//
// Timing decides which proofs exist, and their order. A diverged checkpoint has the liar's message and
// those of a quorum. If the node had signed the same slot before it began to lie, its two messages are
// also an equivocation.
func (p *page) seeForgedRoots() {
	p.Helper()
	p.await(`(() => {
		const messages = { "Node 2: diverged checkpoint": 4, "Node 2: equivocation": 2 };
		const root = /^[^<]*: root <mark[^>]*>([0-9a-f]{2})<\/mark>[0-9a-f]{62}, time \d{4}-\d\d-\d\dT[\d:.]{12}Z[^<]*$/;
		const proofs = [...document.querySelectorAll(".charge:has(pre):has(.badge.bad)")];
		return proofs.length > 0 && proofs.every((card) => {
			const marks = card.querySelector("pre").innerHTML.split("\n").map((line) => line.match(root)?.[1]);
			return marks.length === messages[card.querySelector("h2").innerText] && marks.every(Boolean) && new Set(marks).size === 2;
		});
	})()`)
}

// The quorum is usually lost before the checkpoint of the write is stable. The restarted liar then sends
// that checkpoint again with another root, which is an equivocation.
func TestLiarThatStartsDuringAnOutageIsShown(t *testing.T) {
	d := newDemo(t)
	url, _ := d.serve("demo")
	p := newPage(t)
	p.open(url)
	p.see("#banner", "Healthy")
	d.tagma("put", "greeting", "hello")
	for _, node := range []string{"node-1", "node-3"} {
		check(t, testcluster.KillNode(filepath.Join(d.dir, node)))
	}
	p.see("#banner", "No quorum")
	p.press("#corrupt2")
	p.press("#restart1")
	p.press("#restart3")
	p.view("evidence")
	p.see("#view", "proof of the conviction")
	p.seeForgedRoots()
}
