package node

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCPUProbeReportsEachMeasurementOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p cpuProbe
		for range 2 {
			p.start()
			<-time.After(tick / 2)
			p.start()
			if _, ok := p.result(); ok {
				t.Fatal("there is a result before the timer has fired")
			}
			<-time.After(tick * 3 / 4)
			if late, ok := p.result(); !ok || late != 0 {
				t.Fatalf("a timer that fired on time gives %v, %v", late, ok)
			}
			<-time.After(tick)
			if _, ok := p.result(); ok {
				t.Fatal("one measurement gave two results")
			}
		}
	})
}
