package reasons_test

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/reasons"
)

func TestMergeHolds(t *testing.T) {
	t.Parallel()
	early, late := time.Unix(100, 0), time.Unix(200, 0)
	ann := rheo.Hold{Consumer: "web-1", Kind: rheo.HoldKey, Key: "ann", Since: late}
	annEarlier := rheo.Hold{Consumer: "web-2", Kind: rheo.HoldKey, Key: "ann", Since: early}
	bob := rheo.Hold{Consumer: "web-1", Kind: rheo.HoldKey, Key: "bob", Since: late, More: 5}
	refund := rheo.Hold{Consumer: "web-2", Kind: rheo.HoldType, Type: "refund", Since: late}
	for want, holds := range map[string][]rheo.Hold{
		`the key "ann"`:                                 {ann, annEarlier, ann},
		`the type "refund" and the key "ann"`:           {ann, refund},
		`2 keys ("ann" and "bob") and at least 5 more`:  {ann, bob, annEarlier},
		"all events":                                    {ann, {Consumer: "web-3", Kind: rheo.HoldEverything}},
		"events that have kept failing since an outage": {{Kind: rheo.HoldEarlier}},
	} {
		if got := reasons.MergeHolds(holds).Subject(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	merged := reasons.MergeHolds([]rheo.Hold{ann, annEarlier, ann, refund})
	if key := merged.List[1]; len(key.Processes) != 2 || !key.Since.Equal(early) || !merged.Since().Equal(early) {
		t.Errorf("got %+v, want the key in two processes, since the earlier time", merged)
	}
}
