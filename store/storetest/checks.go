package storetest

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/store"
)

func (s *subject) noError(err error) {
	s.Helper()
	if err != nil {
		s.Fatalf("unexpected error: %v", err)
	}
}

var errorKinds = []error{
	rheo.ErrNotFound, rheo.ErrInvalid, rheo.ErrConflict, rheo.ErrStaleLease, rheo.ErrUnavailable, rheo.ErrAmbiguous, rheo.ErrRefused,
	rheo.ErrUnsupported, rheo.ErrClosed, store.ErrReceiptMismatch,
}

// checkError fails the test unless err wraps kind and none of the other errorKinds. The exception is a receipt
// mismatch, which also counts as a stale lease.
func (s *subject) checkError(what string, err, kind error) {
	s.Helper()
	for _, other := range errorKinds {
		wanted := errors.Is(other, kind) || errors.Is(kind, store.ErrReceiptMismatch) && errors.Is(other, rheo.ErrStaleLease)
		if errors.Is(err, other) != wanted {
			s.Fatalf("%s: the error is %v, want one that wraps only %q", what, err, kind)
		}
	}
}

// checkInvalid fails the test unless err is [rheo.ErrInvalid] and names the field.
func (s *subject) checkInvalid(what string, err error, field string) {
	s.Helper()
	s.checkError(what, err, rheo.ErrInvalid)
	if !strings.Contains(err.Error(), field) {
		s.Fatalf("%s: the error %q does not name %q", what, err, field)
	}
}

// checkMissing fails the test unless err says that missing ("stream" or "group") does not exist.
func (s *subject) checkMissing(what string, err error, missing string) {
	s.Helper()
	s.checkError(what, err, rheo.ErrNotFound)
	if !strings.Contains(err.Error(), missing+" does not exist") {
		s.Fatalf("%s: the error %q does not say that the %s does not exist", what, err, missing)
	}
}

func equal[T comparable](s *subject, what string, got, want T) {
	s.Helper()
	if got != want {
		s.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

func equalConfig(s *subject, what string, got, want rheo.GroupConfig) {
	s.Helper()
	if !reflect.DeepEqual(got, want) {
		s.Fatalf("%s:\n got %+v\nwant %+v", what, got, want)
	}
}

func equalList[T comparable](s *subject, what string, got, want []T) {
	s.Helper()
	for i := range max(len(got), len(want)) {
		if i >= len(got) || i >= len(want) || got[i] != want[i] {
			s.Fatalf("%s: element %d differs\n got %v\nwant %v", what, i, shortenList(got, i), shortenList(want, i))
		}
	}
}

func shortenList[T any](list []T, index int) string {
	from := min(len(list), max(0, index-20))
	to := min(len(list), index+20)
	return fmt.Sprintf("%v (%d of %d)", list[from:to], to-from, len(list))
}

// checkTime allows a millisecond of difference, because some stores record their own times only to the millisecond.
func (s *subject) checkTime(what string, got, want time.Time) {
	s.Helper()
	if got.Sub(want).Abs() > time.Millisecond {
		s.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// checkEachOnce fails the test if got contains an ID twice or lacks a wanted ID.
func (s *subject) checkEachOnce(what string, got, wanted []string) {
	s.Helper()
	seen := make(map[string]int)
	for _, id := range got {
		seen[id]++
		if seen[id] > 1 {
			s.Fatalf("%s: %q came twice", what, id)
		}
	}
	for _, id := range wanted {
		if seen[id] == 0 {
			s.Fatalf("%s: %q never came", what, id)
		}
	}
}
