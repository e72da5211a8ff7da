package rheocopy_test

import (
	"errors"
	"fmt"
	"testing"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/rheocopy"
)

func TestGroupsStayPausedWhileAnImportHasLeftEmptyEvents(t *testing.T) {
	ctx := t.Context()
	to := newSource(t, rheo.StreamConfig{Partitions: 1})
	group := must(to.stream.EnsureGroup(ctx, "g", nil))
	isPaused := func() bool { return must(group.Info(ctx)).Paused != "" }
	twoPages := func(yield func([]byte, error) bool) {
		for i := range 1001 {
			if !yield(fmt.Appendf(nil, `{"erased":{"id":"e%d","partitions":1}}`, i), nil) {
				return
			}
		}
		if len(to.listKeys(ctx)) > 0 && !isPaused() {
			t.Error("the group can get an empty event between the pages")
		}
	}
	_, err := rheocopy.Import(ctx, &dyingStore{Store: to.Store, left: 3}, "s", twoPages, nil) // the second erasure fails
	if !errors.Is(err, errKilled) || len(to.listKeys(ctx)) == 0 || !isPaused() {
		t.Fatalf("the import has returned %v and left %v; paused: %v", err, to.listKeys(ctx), isPaused())
	}
	must(rheocopy.Import(ctx, to, "s", twoPages, nil))
	if len(to.listKeys(ctx)) > 0 || isPaused() {
		t.Errorf("the second import has left %v; paused: %v", to.listKeys(ctx), isPaused())
	}
}

func TestImportRefusesLoneSurrogates(t *testing.T) {
	for _, format := range []string{
		`{"id":"a%s","payload":1}`,
		`{"id":"a","key":"%s","payload":1}`,
		`{"id":"a","type":"%s","payload":1}`,
		`{"id":"a","metadata":{"%s":"b"},"payload":1}`,
		`{"id":"a","metadata":{"b":"%s"},"payload":1}`,
		`{"scheduled":{"id":"a","name":"%s","at":"2030-01-01T00:00:00Z","payload":1}}`,
		`{"erased":{"id":"a%s","partitions":1}}`,
	} {
		for escape, want := range map[string]error{
			`\ud83d`: rheo.ErrInvalid, `\ude00\ud83d`: rheo.ErrInvalid, `\\\ud83d`: rheo.ErrInvalid,
			`\ud83d\ude00`: nil, `\\ud83d`: nil, `\ufffd`: nil,
		} {
			text := fmt.Appendf(nil, format, escape)
			oneLine := func(yield func([]byte, error) bool) { yield(text, nil) }
			_, err := rheocopy.Import(t.Context(), newSource(t, rheo.StreamConfig{Partitions: 1}), "s", oneLine, nil)
			if !errors.Is(err, want) {
				t.Errorf("%s: got %v, want %v", text, err, want)
			}
		}
	}
}
