package archtest

import (
	"crypto/sha256"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var recordMigrations = flag.Bool("record-migrations", false, "record the present migrations as released")

// TestReleasedMigrations checks that no migration of the last release has changed. A database runs each migration once, so a change would
// reach only new databases.
func TestReleasedMigrations(t *testing.T) {
	t.Parallel()
	root := repositoryRoot(t)
	record := filepath.Join(root, "internal", "tests", "archtest", "testdata", "released_migrations.txt")
	present := listMigrations(t, root)
	if *recordMigrations {
		if err := os.WriteFile(record, []byte(present), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	released, err := os.ReadFile(record)
	if err != nil || len(released) == 0 {
		t.Fatalf("the released migrations are missing: %v", err)
	}
	for line := range strings.Lines(string(released)) {
		if !strings.Contains(present, line) {
			_, file, _ := strings.Cut(strings.TrimSpace(line), "  ")
			t.Errorf("%s is released, and has been changed or removed; restore it, and add a new migration", file)
		}
	}
}

// listMigrations returns a line for each migration, as sha256sum prints it.
func listMigrations(t *testing.T, root string) string {
	t.Helper()
	var lines strings.Builder
	for _, pattern := range []string{"store/*/migrations/*.sql", "store/*/sql/migrations/*.sql"} {
		files, err := fs.Glob(os.DirFS(root), pattern)
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			content, err := os.ReadFile(filepath.Join(root, file))
			if err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&lines, "%x  %s\n", sha256.Sum256(content), file)
		}
	}
	return lines.String()
}
