package message

// Choose derives the new view's slots from exactly q view-changes, the same
// at primary and backups [PBFT99 §4.4]: the highest stable checkpoint, and for
// each slot above it up to the highest prepared one the digest prepared in
// the highest view, or the null batch.
func Choose(changes []*ViewChange, view View) (*Stable, []Vote) {
	var stable *Stable
	for _, c := range changes {
		if SeqOf(c.Stable) > SeqOf(stable) {
			stable = c.Stable
		}
	}
	low := SeqOf(stable)
	top := low
	for _, c := range changes {
		if n := len(c.Prepared); n > 0 {
			top = max(top, c.Prepared[n-1].Seq)
		}
	}
	picks := make([]Vote, top-low)
	from := make([]View, top-low)
	for i := range picks {
		picks[i] = Vote{View: view, Seq: low + 1 + Seq(i)}
	}
	for _, c := range changes {
		for i := range c.Prepared {
			p := &c.Prepared[i]
			if p.Seq <= low {
				continue
			}
			at := p.Seq - low - 1
			if p.View+1 > from[at] { // from is the view + 1, 0: no certificate yet
				picks[at].Digest, from[at] = p.Digest, p.View+1
			}
		}
	}
	return stable, picks
}

// Names reports whether the NewView rests on a view-change of this author.
func Names(v *NewView, author int) bool {
	for _, ref := range v.Changes {
		if ref.Author == author {
			return true
		}
	}
	return false
}

// Follows reports whether the NewView proposes exactly what was chosen.
func Follows(v *NewView, picks []Vote) bool {
	if len(picks) != len(v.Proposals) {
		return false
	}
	for i, p := range v.Proposals {
		if *p.body.(*Vote) != picks[i] {
			return false
		}
	}
	return true
}
