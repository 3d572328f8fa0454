package cli

import "testing"

func TestStoryOnAFullDisk(t *testing.T) {
	expectOutput(t, exitFailed, "sim --runs 1 --tier model --messages 100 --story /dev/full", "no space left on device")
}
