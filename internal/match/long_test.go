package match_test

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"testing"

	"github.com/rheo-go/rheo/internal/match"
	"github.com/rheo-go/rheo/store"
)

func TestLongFilter(t *testing.T) {
	t.Parallel()
	var where []store.Predicate
	for i := range 50_000 {
		where = append(where, onTotal("!=", json.Number(strconv.Itoa(i))))
	}
	other := slices.Clone(where[1:])
	slices.Reverse(other)
	if !match.Covers(other, where) || match.Covers(where, other) {
		t.Error("only the shorter filter covers the other")
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := match.Check(ctx, where, &match.Event{Payload: []byte(`{}`)}); !errors.Is(err, context.Canceled) {
		t.Error(err)
	}
}
