package pgstore

import (
	"io/fs"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

func TestHeadsOfStatements(t *testing.T) {
	t.Parallel()
	goFile := regexp.MustCompile(`\w+\.go`)
	for _, folder := range []string{"sql", "sql/rows"} {
		files, err := fs.Glob(sqlFiles, folder+"/*.sql")
		if err != nil || len(files) == 0 {
			t.Fatalf("%s has no statements: %v", folder, err)
		}
		for _, file := range files {
			text, err := sqlFiles.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			name := strings.TrimSuffix(strings.TrimPrefix(file, "sql/"), ".sql")
			if strings.Contains(readSQL(name), "-- Callers:") {
				t.Errorf("the head of %s is sent to the server; end it with an empty line", file)
			}
			_, callers, _ := strings.Cut(string(sqlHead.Find(text)), "-- Callers:")
			for _, caller := range goFile.FindAllString(callers, -1) {
				source, err := os.ReadFile(caller)
				if err != nil || !strings.Contains(string(source), strconv.Quote(name)) {
					t.Errorf("the head of %s names %s, which does not use it", file, caller)
				}
			}
		}
	}
}
