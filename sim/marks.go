package sim

import "slices"

// marks are the rare things that some 800 runs must reach: a campaign that
// misses one shows less than it seems to.
var marks = []string{
	"4 replicas", "5 replicas", "6 replicas", "7 replicas", "9 replicas", "a tenth view",
	"ambush: committed", "ambush: new epoch", "ambush: new view", "ambush: prepared", "ambush: stable", "behind", "client accuses", "cut",
	"decay", "disk damaged", "disk lost", "disk rolled back", "equivocate",
	"evidence: checkpoint differs from the stable one", "evidence: equivocation", "evidence: invalid signature", "expired",
	"fault: all crash", "fault: ambush", "fault: broken link", "fault: clean stop", "fault: client restarts",
	"fault: failing sync", "fault: kill", "fault: log cut", "fault: new member", "fault: old messages again", "fault: one isolated",
	"fault: one link cut", "fault: one way only", "fault: pause", "fault: paused hosts", "fault: power loss", "fault: two halves", "halted: amnesia",
	"ignored: duplicate", "ignored: invalid signature", "ignored: null batch", "ignored: outside the window",
	"ignored: state not readable", "ignored: too many questions", "ignored: unwanted", "installed",
	"left: clean stop", "left: disk stalls", "left: equivocation", "left: f+1 replicas are in higher views",
	"left: new view timed out", "left: primary abdicated", "left: primary restarted", "left: request timed out",
	"lie", "mutate", "mute", "newcomer with rows", "outcome: not done", "outcome: unknown", "real rows", "real signatures",
	"refused to start: corrupt log", "refused to start: no log", "relayed", "replay", "replayed", "scarce bandwidth", "selective", "settled view beside a liar", "slow sync",
	"stale", "sync failed", "tentative result accepted", "tentative result dropped", "twins", "two stories, on record", "unordered read", "unscripted",
	string(zoneStopped), string(zoneDiskless), string(zoneSilent), "zone returned",
}

// Missed are the marks that none of the runs reached whose marks were put into
// reached.
func Missed(reached map[string]bool) []string {
	return slices.DeleteFunc(slices.Clone(marks), func(name string) bool { return reached[name] })
}
