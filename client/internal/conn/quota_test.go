package conn

import (
	"testing"

	"github.com/tagma-db/tagma/internal/base/codec"
	"github.com/tagma-db/tagma/internal/cluster/directory"
	"github.com/tagma-db/tagma/internal/pbft/message"
)

func TestOneMemberCannotNameAQuota(t *testing.T) {
	naming := func(pattern string) Answer {
		return Answer{Read: &message.ReadAnswer{Items: []message.ReadItem{{Result: codec.Encode(&directory.Quota{Pattern: pattern})}}}}
	}
	answers := []Answer{naming("false"), {}, naming("true"), naming("true")}
	if early, q := agreedQuota(answers[:3], 2), agreedQuota(answers, 2); early != nil || q == nil || q.Pattern != "true" {
		t.Errorf("three answers name %v, and four name %v", early, q)
	}
}
