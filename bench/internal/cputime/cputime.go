// Package cputime measures how much CPU time a database server has used.
package cputime

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// Measure returns the CPU time of a process and its children, or 0 on a system without /proc.
func Measure(process int) (sum time.Duration) {
	const tick = 10 * time.Millisecond
	pid := strconv.Itoa(process)
	files, _ := filepath.Glob("/proc/[0-9]*/stat")
	for _, file := range files {
		content, err := os.ReadFile(file)
		if err != nil || len(content) == 0 { // it has ended
			continue
		}
		stat := string(content)
		afterName := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
		parent := afterName[1]
		if parent != pid && !strings.HasPrefix(stat, pid+" ") {
			continue
		}
		for _, field := range afterName[11:15] { // utime, stime, cutime and cstime
			ticks, _ := strconv.Atoi(field)
			sum += time.Duration(ticks) * tick
		}
	}
	return sum
}
