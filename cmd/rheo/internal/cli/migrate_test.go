//go:build unix

package cli

import (
	"strings"
	"testing"
)

func TestPrintAfterAVersion(t *testing.T) {
	t.Parallel()
	s := newPostgres(t)
	all, rest := s.ok("migrate", "--print"), s.ok("migrate", "--print", "--after", "3")
	if !strings.HasPrefix(rest, "-- +goose Up\n") || strings.Contains(rest, "-- 0003_") {
		t.Errorf("--after 3 prints:\n%.300s", rest)
	}
	// Goose ends a statement at each line that ends with a semicolon, except between these two comments.
	for part := range strings.SplitSeq(all, "-- +goose StatementEnd") {
		if outside, _, _ := strings.Cut(part, "-- +goose StatementBegin"); strings.Contains(outside, "$$") {
			t.Errorf("goose would split a function in:\n%s", outside)
		}
	}
	first, _, _ := strings.Cut(all, "-- 0004_")
	s.psql(first)
	s.psql(rest)
	s.createOne(t)
	s.refused(exitUsage, "the last version", "migrate", "--print", "--after", "999")
	s.refused(exitUsage, "needs --print", "migrate", "--after", "3")
}
