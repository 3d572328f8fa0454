//go:build unix

package recoverytest

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/tagma-db/tagma/client"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/lab/locals3"
	"github.com/tagma-db/tagma/internal/test/testcluster"
	"github.com/tagma-db/tagma/internal/test/testenv"
)

// schedule runs the commands of the timer and the CronJob.
type schedule struct {
	*offsite
	series, flags, identity string
	writer                  *client.Client
	current                 func() *directory.Snapshot
	runs                    int
}

func newSchedule(t *testing.T, series string, encrypted bool) *schedule {
	o := newCluster(t, 1, func(*client.Genesis) {}).withBucket(locals3.Memory())
	s := &schedule{offsite: o, series: series, writer: o.client("old"), current: o.follow("old")}
	if encrypted {
		s.flags, s.identity = o.encrypt, identity
	}
	o.putRandom(s.writer, rand.Perm(2000), map[int][]byte{}) // the first layer has several slices
	return s
}

func (s *schedule) run(line string) testcluster.Result { return s.cli.Run(strings.Fields(line)...) }

// hour returns the result of the backup. A prune follows one that has succeeded.
func (s *schedule) hour() testcluster.Result {
	s.runs++
	s.write(s.writer, "default")
	r := s.run("backup " + s.series + " --incremental" + s.flags)
	if r.Code == 0 {
		if p := s.run("backup prune " + s.series + " --keep 24 --keep-daily 14"); p.Code != 0 {
			s.check(p.Check(1, "does not match its checksum"))
		}
	}
	return r
}

// files returns the sizes of the indexes and parts, by their keys or paths.
func (s *schedule) files() map[string]int {
	sizes := map[string]int{}
	for key := range s.objects() {
		if !strings.HasSuffix(key, "/complete") {
			sizes[key] = len(s.get(key))
		}
	}
	for _, path := range s.glob("series/[^.]*/*") {
		info, err := os.Stat(path)
		s.check(err)
		sizes[path] = int(info.Size())
	}
	return sizes
}

func (s *schedule) flip(file string, at int) {
	if s.series == seriesURL {
		raw := s.get(file)
		raw[at] ^= 1
		s.put(file, raw)
		return
	}
	raw, err := os.ReadFile(file)
	s.check(err)
	raw[at] ^= 1
	s.check(os.WriteFile(file, raw, 0o600))
}

// survive flips a bit, runs the schedule until that is reported, and follows the printed steps.
func (s *schedule) survive(file string, at int) {
	s.flip(file, at)
	began, name := s.runs, filepath.Base(filepath.Dir(file))+"/"+filepath.Base(file)
	r := s.hour()
	for ; r.Code == 0 && s.runs-began < 24; r = s.hour() {
		if s.files()[file] == 0 {
			s.Logf("%s has expired after %d runs", name, s.runs-began)
			return
		}
	}
	s.check(r.Check(4, name+" does not match its checksum"))
	s.Logf("byte %d of %s, flipped after run %d, is reported after %d more", at, name, began, s.runs-began)
	s.tagma(fmt.Sprint("backup full-", s.runs)) // it must not hide the damage
	if files := s.current().LastBackup.DamagedFiles(); files != 1 {
		s.Errorf("the cluster has recorded %d damaged files", files)
	}
	s.exits(4, "earlier backups cannot be restored", "doctor")
	if s.run("backup ls "+s.series).Code != 0 || s.run("backup ls --check "+s.series).Code != 0 { // otherwise the backup has replaced the genesis
		s.exits(4, "DAMAGED", "backup ls "+s.series)
		s.exits(1, "nothing was deleted", "backup prune --keep 1 "+s.series)
		s.check(s.hour().Check(4, "--damaged"))
	}
	s.tagma(fmt.Sprint("restore ", s.series, " --keyspace default --as copy", s.runs, s.identity))
	s.exits(0, fmt.Sprintf(`"version":%d,`, s.runs), fmt.Sprint("get counter -w json --keyspace copy", s.runs))
	s.tagma(fmt.Sprint("keyspace delete --yes copy", s.runs))
	s.tagma("backup prune --damaged " + s.series)
	s.check(s.hour().Check(0, "wrote"))
	s.tagma("verify " + s.series + s.identity)
	if files := s.current().LastBackup.DamagedFiles(); files != 0 {
		s.Errorf("after the repair, the cluster has recorded %d damaged files", files)
	}
}

func largest(sizes map[string]int) (file string) {
	for name, size := range sizes {
		if size > sizes[file] {
			file = name
		}
	}
	return file
}

func TestScheduleReportsAFlippedBit(t *testing.T) {
	testenv.FullTier(t)
	s := newSchedule(t, seriesURL, true)
	s.check(s.hour().Check(0, "wrote"))
	s.survive(largest(s.files()), 100) // its first slice is read last
}

func TestScheduleReportsDamageAtRandomPoints(t *testing.T) {
	testenv.LongTier(t)
	for _, series := range []string{"series", seriesURL} {
		for _, encrypted := range []bool{false, true} {
			t.Run(fmt.Sprintf("bucket=%t,encrypted=%t", series == seriesURL, encrypted), func(t *testing.T) {
				for s := newSchedule(t, series, encrypted); s.runs < 100; {
					for range 1 + rand.IntN(20) {
						s.check(s.hour().Check(0, "wrote"))
					}
					sizes := s.files()
					file := slices.Collect(maps.Keys(sizes))[rand.IntN(len(sizes))]
					s.survive(file, rand.IntN(sizes[file]))
				}
			})
		}
	}
}

func TestDamageThatACommandFindsReachesTheNextBackup(t *testing.T) {
	testenv.FullTier(t)
	s := newSchedule(t, "series", false)
	for _, c := range []struct {
		code int
		line string
	}{{4, "verify series"}, {4, "backup ls series --check"}, {1, "restore series --keyspace default --as refused"}} {
		s.check(s.hour().Check(0, "wrote"))
		s.flip(largest(s.files()), 100)
		s.exits(0, "present", "backup ls series")
		s.exits(c.code, "does not match its checksum", c.line)
		s.exits(4, "DAMAGED", "backup ls series")
		s.exits(4, `"damage":["`, "backup series --incremental -w json")
		s.tagma("backup prune series --damaged")
		s.tagma("verify series")
	}
}

func TestReaderThatCannotNoteDamageSaysSo(t *testing.T) {
	testenv.FullTier(t)
	s := newSchedule(t, seriesURL, true)
	s.check(s.hour().Check(0, "wrote"))
	s.flip(largest(s.files()), 100)
	s.server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodPut {
			locals3.Refuse(w, http.StatusForbidden, "AccessDenied")
			return
		}
		store.ServeHTTP(w, r)
	})
	s.exits(4, "--check` on the backup host", "verify "+seriesURL+identity)
	s.server.Intercept(nil)
	s.exits(4, "DAMAGED", "backup ls --check "+seriesURL)
	s.check(s.hour().Check(4, "does not depend on it"))
}
