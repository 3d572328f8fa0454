package mix

import (
	"path/filepath"
	"sync"
	"testing"
)

func TestConcurrentCampaignsCombineTheirPairs(t *testing.T) {
	files := []string{filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b")}
	var campaigns sync.WaitGroup
	for n := range 16 {
		campaigns.Go(func() {
			if err := (Matrix{"bank+move": 1}).AddTo(files[n%2]); err != nil {
				t.Error(err)
			}
		})
	}
	campaigns.Wait()
	if m, err := ReadMatrix(files...); err != nil || m["bank+move"] != 16 {
		t.Errorf("16 runs add up to %v: %v", m, err)
	}
}
