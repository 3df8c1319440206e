// Package spelling finds the name that a mistyped one was meant to be.
package spelling

import "strings"

// DidYouMean returns the end of a message that suggests the Nearest candidate, or "".
func DidYouMean(name string, candidates []string) string {
	if near := Nearest(name, candidates); near != "" {
		return ", did you mean " + near + "?"
	}
	return ""
}

// Nearest returns the first candidate whose last words are name, or else the one with the fewest edits
// from name. It ignores case, and returns "" when none is near enough to be what was meant.
func Nearest(name string, candidates []string) string {
	best, bestEdits := "", len(name)/3+2 // more edits than that are a different word
	name = strings.ToLower(name)
	for _, candidate := range candidates {
		lower := strings.ToLower(candidate)
		if strings.HasSuffix(lower, "."+name) || strings.HasSuffix(lower, "_"+name) {
			return candidate
		}
		if edits := Edits(name, lower); edits < bestEdits {
			best, bestEdits = candidate, edits
		}
	}
	return best
}

// Edits counts the insertions, deletions and replacements of single bytes that turn a into b.
func Edits(a, b string) int {
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}
	for i := 1; i <= len(a); i++ {
		diagonal := row[0]
		row[0] = i
		for j := 1; j <= len(b); j++ {
			replaced := diagonal
			if a[i-1] != b[j-1] {
				replaced++
			}
			diagonal = row[j]
			row[j] = min(row[j]+1, row[j-1]+1, replaced)
		}
	}
	return row[len(b)]
}
