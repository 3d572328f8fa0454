package live

import (
	"math"
	"slices"
	"testing"
	"time"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/lab/model"
	"github.com/tagma-db/tagma/internal/tool/health"
	"github.com/tagma-db/tagma/kv"
)

func TestCountersAreJudged(t *testing.T) {
	for _, x := range []struct {
		name, value                    string
		version, acknowledged, unknown int64
		right                          bool
	}{
		{"exact", "5", 5, 5, 0, true},
		{"an unknown one counted", "6", 6, 5, 2, true},
		{"lost", "4", 4, 5, 2, false},
		{"counted unacknowledged", "6", 6, 5, 0, false},
		{"written twice", "5", 6, 5, 1, false},
	} {
		if err := checkCounter(kv.KV{Value: []byte(x.value), Version: x.version}, x.acknowledged, x.unknown); (err == nil) != x.right {
			t.Errorf("%s: %v", x.name, err)
		}
	}
}

func TestTableWatchesAreJudged(t *testing.T) {
	put := func(key, value string, version int64) kv.Event {
		return kv.Event{KV: kv.KV{Key: []byte(key), Value: []byte(value), Version: version}}
	}
	a, b := put("a", "1", 1), put("b", "\xff", 1)
	for name, events := range map[string][]kv.Event{
		"right": {b, a}, "repeated": {a, b, a}, "missed": {a}, "put twice": {a, b, put("a", "1", 2)},
		"changed": {put("a", "2", 1), b}, "invented": {a, b, put("c", "", 1)},
	} {
		m := mirror{keys: model.Mirror{}}
		err := m.keys.Apply(client.Revision{Events: events})
		if err == nil {
			err = m.holdsOnly([]byte(`{"key":"a","value":"1"}` + "\n" + `{"key":"b","value64":"/w=="}` + "\n"))
		}
		if (err == nil) != (name == "right") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestScaleFigures(t *testing.T) {
	s := spread{Groups: []health.Placement{{Nodes: []int{0, 1}, Size: health.Size{Bytes: 30}}, {Nodes: []int{1, 2}, Size: health.Size{Bytes: 10}}}}
	if got := maxOverMean(s.byNode(4, groupBytes)); got != 2 {
		t.Errorf("the fullest node has %g of the mean, want 2", got)
	}
	if z := newZipf(3, 1); math.Abs(z[0]-6.0/11) > 1e-9 || z.item(0.5) != 0 || z.item(0.6) != 1 || z.item(0.999) != 2 {
		t.Errorf("the distribution is %v", z)
	}
	at := func(ms int64) time.Time { return time.UnixMilli(ms) }
	timings := []timing{{at(0), at(900)}, {at(950), at(1000)}, {at(1100), at(1300)}, {at(1050), at(1310)}}
	if latency, gap := pauses(timings, at(1000), at(2000)); latency != 260*time.Millisecond || gap != 300*time.Millisecond {
		t.Errorf("the longest latency is %v and the longest gap %v", latency, gap)
	}
	if got := doublings(40); !slices.Equal(got, []int{8, 16, 32, 40}) {
		t.Errorf("the sizes are %v", got)
	}
}
