package redisstore

import (
	"crypto/sha1" //nolint:gosec // Redis names a script by this hash
	"embed"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/rheo-go/rheo"
)

// Every change to events or groups is a Lua script from the directory lua, because Redis runs a script atomically.
// Scripts can't import anything, so this file concatenates each one with the files that it needs, which it lists in a
// line of its header:
//
//	-- Includes: pending.lua, lanes.lua
//
// calls.go sends the scripts. Redis identifies a script by the hash of its text, so processes of different releases
// each run their own version.

//go:embed lua
var luaFiles embed.FS

type script struct {
	name, text, hash string
	unpacking        *script // the variant that takes packed arguments; see conn_pack.go
}

func readLua(file string) string {
	text, err := luaFiles.ReadFile("lua/" + file)
	if err != nil {
		panic(err) // the files are embedded, so this is a programming error
	}
	return string(text)
}

func newScript(name, text string) *script {
	sum := sha1.Sum([]byte(text)) //nolint:gosec // Redis names a script by this hash
	return &script{name: name, text: text, hash: hex.EncodeToString(sum[:])}
}

func (s *script) unexpectedReply() error {
	return fmt.Errorf("%w: unexpected reply from the %s script", rheo.ErrRefused, s.name)
}

// loadScript concatenates prelude.lua, the script's includes and the script itself.
func loadScript(name string) *script {
	var text strings.Builder
	for _, file := range addWithIncludes([]string{"prelude.lua"}, name+".lua") {
		// An include such as "append.lua()" wraps that script in a function named append.
		if other, isFunction := strings.CutSuffix(file, ".lua()"); isFunction {
			fmt.Fprintf(&text, "local function %s(KEYS, ARGV)\n%s\nend\n", other, readLua(other+".lua"))
		} else {
			text.WriteString(readLua(file) + "\n")
		}
	}
	s := newScript(name, text.String())
	s.unpacking = newScript(name, readLua("unpack_arguments.lua")+s.text)
	return s
}

// addWithIncludes appends a file's includes and then the file itself to files, skipping any that are already listed.
func addWithIncludes(files []string, file string) []string {
	if slices.Contains(files, file) {
		return files
	}
	_, includes, hasIncludes := strings.Cut(readLua(strings.TrimSuffix(file, "()")), "\n-- Includes: ")
	if hasIncludes {
		line, _, _ := strings.Cut(includes, "\n")
		for included := range strings.SplitSeq(line, ",") {
			files = addWithIncludes(files, strings.TrimSpace(included))
		}
	}
	return append(files, file)
}
