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

// Every change of events or groups is a Lua script from the directory lua, because Redis runs a script as one atomic step. A script
// cannot import anything, so this file joins each with the files that it needs. A file names these in one line of its header:
//
//	-- Includes: pending.lua, lanes.lua
//
// calls.go sends the scripts. Redis knows a script by the hash of its text, so processes of two releases each run their own.

//go:embed lua
var luaFiles embed.FS

// script is a Lua script that runs on the server, in one atomic step.
type script struct {
	name, text, hash string
	unpacking        *script // the same for packed arguments; see conn_pack.go
}

func readLua(file string) string {
	text, err := luaFiles.ReadFile("lua/" + file)
	if err != nil {
		panic(err) // the file is part of the program
	}
	return string(text)
}

func newScript(name, text string) *script {
	sum := sha1.Sum([]byte(text)) //nolint:gosec // Redis names a script by this hash
	return &script{name: name, text: text, hash: hex.EncodeToString(sum[:])}
}

// unexpectedReply returns the error for a reply that the script never gives.
func (s *script) unexpectedReply() error {
	return fmt.Errorf("%w: unexpected reply from the %s script", rheo.ErrRefused, s.name)
}

// loadScript joins prelude.lua, the files that a script includes, and the script.
func loadScript(name string) *script {
	var text strings.Builder
	for _, file := range addWithIncludes([]string{"prelude.lua"}, name+".lua") {
		// "append.lua()" includes another script as the function append.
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

// addWithIncludes appends a file to a list that does not have it yet, after the files that it includes.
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
