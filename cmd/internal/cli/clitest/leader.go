package clitest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
)

// Answer sets what the fake returns for a route. A read needs an answer. A change without one succeeds,
// and is only noted in Calls. An answer also replaces the fake's own refusals.
func Answer[Q, R any](f *Fake, route routes.Route[Q, R], answer func(routes.Request, Q) (R, error)) {
	delete(f.checks, route.Declaration)
	f.answers[route.Declaration] = func(r routes.Request) (any, error) {
		var body Q
		if err := copyAsJSON(r.Body, &body); err != nil {
			return nil, err
		}
		return answer(r, body)
	}
}

// show is Answer for a route that ignores its parameters and never fails.
func show[R any](f *Fake, route routes.Route[none, R], value func() R) {
	Answer(f, route, func(routes.Request, none) (R, error) { return value(), nil })
}

// refuse sets a check that precedes the answer to a route, and also decides its dry run.
func refuse[Q, R any](f *Fake, route routes.Route[Q, R], check func(routes.Request, Q) error) {
	f.checks[route.Declaration] = func(r routes.Request) error {
		var body Q
		if err := copyAsJSON(r.Body, &body); err != nil {
			return err
		}
		return check(r, body)
	}
}

type none = routes.None

// leader is the control plane of a Fake. It accepts a declared dry run unless a check refuses it.
type leader struct{ fake *Fake }

func (l leader) Send(_ context.Context, r routes.Request, response any) error {
	answer := l.fake.answers[r.Route]
	var refused error
	if check := l.fake.checks[r.Route]; check != nil {
		refused = check(r)
	}
	switch {
	case r.DryRun && !r.Route.Is(routes.DryRun):
		return fmt.Errorf("%s is not declared with routes.DryRun", r.Route.Pattern)
	case r.DryRun, r.Query["dry_run"] == "true":
		return refused
	case answer == nil && !r.Route.Changes():
		return fmt.Errorf("the fake cluster has no answer to %s: set one with clitest.Answer", r.Route.Pattern)
	}
	if err := cmp.Or(l.note(r), refused); err != nil || answer == nil {
		return err
	}
	value, err := answer(r)
	if err != nil || response == nil {
		return err
	}
	return copyAsJSON(value, response)
}

// operator matches the user and host that a command sends, which differ between machines.
var operator = regexp.MustCompile(`"by":"[^"]*@[^"]*"`)

// note adds a request to Calls if the request is a change.
func (l leader) note(r routes.Request) error {
	if set, _ := r.Body.(admin.LinkSet); set.DryRun || !r.Route.Changes() {
		return nil
	}
	method, path := r.Target()
	call := method + " " + strings.TrimPrefix(path, routes.Root+"/")
	if r.Body != nil {
		body, err := json.Marshal(r.Body)
		if err != nil {
			return err
		}
		call += " " + operator.ReplaceAllString(string(body), `"by":"USER@HOST"`)
	}
	l.fake.Calls = append(l.fake.Calls, call)
	return nil
}

// copyAsJSON passes a value as the network would, so that a command and the fake share no memory.
func copyAsJSON(from, to any) error {
	raw, err := json.Marshal(from)
	if err != nil {
		return err
	}
	return json.Unmarshal(raw, to)
}
