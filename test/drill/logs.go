package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// secrets maps texts that no log may contain to their origin.
type secrets map[string]string

// minSecretBytes excludes the last line of a PEM body if it is short enough to occur by chance.
const minSecretBytes = 16

// addFiles adds each line of token files and private keys, so a key is found however its line
// breaks are escaped.
func (s secrets) addFiles(files ...string) error {
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(text)) {
			if line = strings.TrimSpace(line); len(line) >= minSecretBytes {
				s[line] = file
			}
		}
	}
	return nil
}

// checkFile fails if a file contains a secret. The error does not repeat it.
func (s secrets) checkFile(file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	for secret, origin := range s {
		if at := bytes.Index(text, []byte(secret)); at >= 0 {
			return fmt.Errorf("%s:%d reveals %s", file, 1+bytes.Count(text[:at], []byte("\n")), origin)
		}
	}
	return nil
}

const denied = "denied"

// auditLine is the part of an audit log's line that the drill looks at.
type auditLine struct {
	Time                time.Time
	Who, Result, Detail string

	site, text string
}

// auditFiles returns a site's audit log with the files that were rotated out of it.
func auditFiles(s *harness.Cluster) []string {
	older, _ := filepath.Glob(auditLog(s) + ".[0-9]") // the pattern is valid
	return append(older, auditLog(s))
}

func readAudit(s *harness.Cluster) (lines []auditLine, _ error) {
	for _, file := range auditFiles(s) {
		text, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		complete := text[:bytes.LastIndexByte(text, '\n')+1] // the node may be writing a line
		for raw := range bytes.Lines(complete) {
			line := auditLine{site: s.Name, text: string(bytes.TrimSpace(raw))}
			if err := json.Unmarshal(raw, &line); err != nil {
				return nil, fmt.Errorf("%s: %w", file, err)
			}
			lines = append(lines, line)
		}
	}
	return lines, nil
}

// refusal describes the denials of a replaced credential at a site. They have no end: a connection
// that is idle presents the credential once more whenever it is used next.
type refusal struct {
	site, detail string
	from         time.Time
}

func (r refusal) explains(line auditLine) bool {
	return line.Result == denied && line.site == r.site && strings.Contains(line.Detail, r.detail) && !line.Time.Before(r.from)
}

func (r refusal) isAmong(lines []auditLine) bool { return slices.ContainsFunc(lines, r.explains) }

type period struct{ from, to time.Time }

// checkDenials fails on each denial that was not provoked, and on each provoked one that is missing.
// While only one site has the link, the other may refuse its peer.
func checkDenials(lines []auditLine, provoked []refusal, halfLinked []period) (denials int, _ error) {
	var errs []error
	for _, line := range lines {
		if line.Result != denied {
			continue
		}
		denials++
		early := line.Who == peerName && slices.ContainsFunc(halfLinked, func(w period) bool {
			return line.Time.After(w.from) && line.Time.Before(w.to)
		})
		if !early && !slices.ContainsFunc(provoked, func(r refusal) bool { return r.explains(line) }) {
			errs = append(errs, fmt.Errorf("unexpected denial at %s: %s", line.site, line.text))
		}
	}
	for _, r := range provoked {
		if !r.isAmong(lines) {
			errs = append(errs, fmt.Errorf("the audit log of %s lacks a denial with %q", r.site, r.detail))
		}
	}
	return denials, errors.Join(errs...)
}

// checkLogs searches the logs of both sites, including those of the lost east, for secrets and denials.
func (d *drill) checkLogs(context.Context) error {
	var all []auditLine
	for _, s := range []*harness.Cluster{d.east, d.west} {
		for _, file := range append(auditFiles(s), s.Nodes[0].Log) {
			if err := d.secrets.checkFile(file); err != nil {
				return err
			}
		}
		lines, err := readAudit(s)
		if err != nil {
			return err
		}
		all = append(all, lines...)
	}
	denials, err := checkDenials(all, d.refusals, d.halfLinked)
	if err == nil {
		d.notef("no log has a secret; all %d denials among %d audit lines are expected", denials, len(all))
	}
	return err
}
