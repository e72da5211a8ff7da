package settings

import (
	"testing"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/changes"
)

// An earlier release, or a copy, leaves no record of a removed limit.
func TestOperatorRulesOutALimitThatTheStreamLacks(t *testing.T) {
	t.Parallel()
	s, err := DecodeStream(`{"partitions":1}`)
	if err != nil {
		t.Fatal(err)
	}
	s, err = s.Ensure(changes.WithRole(t.Context(), changes.Operator), rheo.StreamConfig{MaxAge: -1})
	if err != nil {
		t.Fatal(err)
	}
	s, err = DecodeStream(s.Document())
	if err != nil {
		t.Fatal(err)
	}
	s, err = s.Ensure(t.Context(), rheo.StreamConfig{MaxAge: time.Hour, MaxEvents: 5})
	if err != nil || s.MaxAge != 0 || s.MaxEvents != 5 {
		t.Errorf("got %s, %v", s.Document(), err)
	}
}
