package main

import (
	"fmt"
	"strings"
	"testing"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func runWithSkip(reason string) string {
	return `{"Action":"pass","Package":"toy/a","Test":"TestOK"}
{"Action":"run","Package":"toy/a","Test":"TestSkip/sub"}
{"Action":"output","Package":"toy/a","Test":"TestSkip/sub","Output":"    a_test.go:4: ` + reason + `\n"}
{"Action":"skip","Package":"toy/a","Test":"TestSkip/sub"}
{"Action":"pass","Package":"toy/a"}
{"Action":"skip","Package":"toy/untested"}
`
}

func TestCheckRun(t *testing.T) {
	const accepted = "1 tests passed, 0 failed, 1 skipped\n<nil>"
	const refused = "unexpected skip of toy/a TestSkip/sub"
	noServer := runWithSkip("no server")
	otherTier := runWithSkip("not in this tier: run it without -short")
	for name, tt := range map[string]struct{ run, list, want string }{
		"unlisted":                   {noServer, "", refused},
		"listed":                     {noServer, "# comment\n\ntoy/* TestSkip/* # a reason\n", accepted},
		"listed for another package": {noServer, "toy/b TestSkip/sub # a reason", refused},
		"listed without a reason":    {noServer, "toy/a TestSkip/sub", "must read"},
		"another tier":               {otherTier, "", accepted},
		"skipped in both tiers":      {otherTier + noServer, "", refused},
		"no MongoDB":                 {runWithSkip("MongoDB is not installed: run make servers"), "", accepted},
		"no tests":                   {"", "", "no test passed"},
		"truncated":                  {noServer[:20], "", "cannot read"},
	} {
		var out strings.Builder
		err := checkRun(strings.NewReader(tt.run), tt.list, &out)
		fmt.Fprint(&out, err)
		if !strings.Contains(out.String(), tt.want) {
			t.Errorf("%s: got %q, want %q", name, &out, tt.want)
		}
	}
}
