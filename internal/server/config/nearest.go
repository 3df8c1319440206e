package config

// Nearest returns the candidate with the fewest edits from name, "" when none is near enough to be what was meant.
func Nearest(name string, candidates []string) string {
	best, bestEdits := "", len(name)/3+2 // more edits than that are a different word
	for _, candidate := range candidates {
		if edits := editDistance(name, candidate); edits < bestEdits {
			best, bestEdits = candidate, edits
		}
	}
	return best
}

// editDistance counts the insertions, deletions and replacements of single bytes that turn a into b.
func editDistance(a, b string) int {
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
