package group

import (
	"testing"

	"github.com/tagma-db/tagma/internal/cluster/control"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/cluster/protocol"
)

// link is the way to a move's target.
type link struct {
	latency int64 // ms for each window of pages
	rate    int64 // bytes for each ms
}

// endlessSource returns a source with the default settings. It never runs out of rows while sendOver runs.
func endlessSource(t *testing.T, version int) *harness {
	h := foundedAt(t, 1, version)
	h.Policy.Settings.PageBytes = directory.MaxPageBytes
	for i := range 2500 {
		h.e.All.Set(rowIn(outgoing, byte(i>>8), byte(i)), make([]byte, 4000))
	}
	h.startSending()
	return h
}

// sendOver has so many windows acknowledged, and returns the size of the last page.
func (h *harness) sendOver(l link, windows int) (size int64) {
	for range windows * control.Window {
		size = h.move.pages[0].size
		h.wait(l.latency/control.Window + size/l.rate)
		h.move.cursor = nil // the scan starts again
		h.agree(ackFact(h.move.acked + 1))
	}
	return size
}

func TestPagesFollowTheRateOfTheLink(t *testing.T) {
	const full = directory.MaxPageBytes
	fast, slow := link{80, 100_000}, link{80, 250}
	for name, x := range map[string]struct {
		before, link link
		windows      int
		least, most  int64
	}{
		"fast":             {link: fast, windows: 5, least: full * 9 / 10, most: full + 1},
		"slow":             {link: slow, windows: 5, least: 64 << 10, most: 128 << 10},
		"distant":          {link: link{4000, 100_000}, windows: 11, least: full * 9 / 10, most: full + 1},
		"slower":           {before: fast, link: slow, windows: 3, least: 48 << 10, most: 128 << 10},
		"faster":           {before: slow, link: fast, windows: 4, least: full * 9 / 10, most: full + 1},
		"busy":             {before: fast, link: link{4000, 100_000}, windows: 4, least: full * 9 / 10, most: full + 1},
		"distant suddenly": {before: fast, link: link{16_000, 100_000}, windows: 22, least: full * 9 / 10, most: full + 1},
	} {
		h := endlessSource(t, protocol.Newest)
		if x.before != (link{}) {
			h.sendOver(x.before, 5)
		}
		size := h.sendOver(x.link, x.windows)
		h.expect(size >= x.least && size <= x.most, "%s: a page has %d bytes", name, size)
		h.expect(Load(h.e, h.genesis).sizer == h.sizer, "%s: a restart changes the size of the pages", name)
	}
}

func TestEachMoveStartsWithSmallPages(t *testing.T) {
	h := endlessSource(t, protocol.Newest)
	h.sendOver(link{80, 100_000}, 3)
	h.expect(h.pageBytes() == directory.MaxPageBytes, "the first move's pages have %d bytes", h.pageBytes())
	h.Status.Move++
	h.expect(h.pageBytes() == minPageBytes, "the next move's pages have %d bytes", h.pageBytes())
}

func TestPagesHaveTheSettingsSizeBeforeProtocol7(t *testing.T) {
	h := endlessSource(t, protocol.V6)
	size := h.sendOver(link{80, 250}, 2)
	_, stored := h.e.Control.Get([]byte{rowPageSize})
	h.expect(size > directory.MaxPageBytes*9/10 && !stored, "a page has %d bytes; a size is stored: %v", size, stored)
}

// A client adds 100 kB/s to a keyspace that was empty, so the pages are small.
func TestMoveSealsBesideASteadyWriter(t *testing.T) {
	const step, limit = 100, 60_000 // ms
	for _, latency := range []int64{200, 500, 1000, 4000} {
		h := foundedAt(t, 1, protocol.Newest)
		h.Policy.Settings.PageBytes = directory.MaxPageBytes
		h.startSending()
		var cutAt []int64 // by page
		for now := int64(0); now < limit && h.Status.Phase == directory.Sending; now += step {
			h.put(rowIn(outgoing, byte(now/step>>8), byte(now/step)), 10_000)
			for h.Status.Phase == directory.Sending {
				for len(cutAt) < int(h.move.acked)+len(h.move.pages) {
					cutAt = append(cutAt, now)
				}
				if len(h.move.pages) == 0 || now < cutAt[h.move.acked]+latency {
					break
				}
				h.agree(ackFact(h.move.acked + 1))
			}
			h.wait(step)
		}
		h.expect(h.Status.Phase == directory.Sealed, "with a latency of %d ms, the source is %s after a minute", latency, h.Status.Phase)
	}
}

// On a slow link, a backlog of the setting's size would keep the keyspaces unavailable for many seconds.
func TestSealWaitsForABacklogOfOneWindow(t *testing.T) {
	for version, want := range map[int]directory.Phase{protocol.V6: directory.Sealed, protocol.V7: directory.Sending} {
		h := foundedAt(t, 1, version)
		h.Policy.Settings.PageBytes = directory.MaxPageBytes
		h.startSending()
		h.put(rowIn(outgoing, 1), control.Window*minPageBytes+1)
		h.agree(ackFact(1))
		h.expect(h.Status.Phase == want, "under protocol %d, the source is %s", version, h.Status.Phase)
	}
}

// A target that was busy at first must not pass for a distant one, which gets large pages.
func TestQuickerWindowLowersTheBase(t *testing.T) {
	z := pageSizer{size: minPageBytes}
	z.fit(minPageBytes, 16_000)
	if z.fit(2*minPageBytes, 1000); z.size != 8*minPageBytes {
		t.Errorf("the pages have %d bytes, with a base of %d ms", z.size, z.base)
	}
}
