package app

import (
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/links"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

// KeysFor returns the client's keys for a cluster that a link names. Another cluster gets the
// credentials of its own context, or none, and never those of --meta.
func (a *App) KeysFor(name string, metas []string) config.ClientKeys {
	keys := a.Client
	for _, s := range a.Sites {
		if config.Overlap(s.Meta, metas) {
			keys = s.ClientKeys
		}
	}
	if !config.Overlap(keys.Meta, metas) {
		other := a.Contexts
		other.Current = ""
		found, _ := other.For(name, metas)
		keys = keys.With(found)
	}
	keys.Meta = metas
	return keys
}

// AsOperator replaces the credentials that a link gives nodes for a cluster by the operator's own,
// if there are any.
func (a *App) AsOperator(c *links.Cluster) {
	if keys := a.KeysFor(c.Name, c.Meta); keys.Secured() {
		own := clusterOf(keys)
		c.TLS = own.TLS
		c.Token = own.Token
		c.Secured = true
	}
}

// Reach is direct.Reach with the operator's own credentials, if there are any.
func (a *App) Reach(r admin.Remote, files direct.Access) (direct.Options, error) {
	keys := a.KeysFor(r.Name, r.Meta)
	if !keys.Secured() {
		return direct.Reach(r, files)
	}
	opts := Direct(keys)
	opts.Name = r.Name
	return opts, nil
}

func clusterOf(k config.ClientKeys) *links.Cluster {
	return &links.Cluster{
		Meta: k.Meta, Secured: k.Secured(), Token: links.Secret{File: k.TokenFile},
		TLS: links.TLS{CAFile: k.CAFile, CertFile: k.CertFile, KeyFile: k.KeyFile, ServerName: k.ServerName},
	}
}

// Direct says how the cluster of a client's keys is reached.
func Direct(k config.ClientKeys) direct.Options {
	opts := direct.To(clusterOf(k))
	if k.TokenFile != "" {
		opts.Token = client.TokenFile(k.TokenFile)
	}
	return opts
}

// SDK returns the options of a client of that cluster.
func SDK(k config.ClientKeys, timeout time.Duration) client.Options {
	opts := Direct(k).SDK()
	opts.Timeout = timeout
	return opts
}

// CheckCredentials reads the files once, so that a mistake in them is not taken for an outage.
func CheckCredentials(k config.ClientKeys) (err error) {
	c := Direct(k).Credentials()
	if c.TLS != nil {
		_, err = c.TLS()
	}
	if err == nil && c.Token != nil {
		_, err = c.Token()
	}
	if err != nil {
		return Preconditionf("%w", err)
	}
	return nil
}

// policyWait is how long nodes get to confirm a change of grants or tokens. They normally take
// milliseconds.
const policyWait = 10 * time.Second

// ChangePolicy changes grants or tokens, and returns when every node that answers applies the change.
func (a *App) ChangePolicy(ctx context.Context, c Cluster, change access.Change) error {
	revision, err := c.ChangePolicy(ctx, change)
	if err != nil {
		return err
	}
	for began := time.Now(); ctx.Err() == nil; time.Sleep(min(a.Poll, 50*time.Millisecond)) {
		survey, err := health.TakeSurvey(ctx, c)
		if err != nil { // as when the change has revoked the caller's own role
			fmt.Fprintf(a.Stderr, "pegasus: the change is stored, but the nodes could not be asked whether they apply it: %v\n", err)
			return nil
		}
		behind, silent := survey.Behind(revision)
		if len(behind) > 0 && time.Since(began) < policyWait {
			continue
		}
		if late := append(behind, silent...); len(late) > 0 {
			fmt.Fprintf(a.Stderr, "pegasus: nodes %v have not confirmed the change; they apply it when they reach the control plane\n", late)
		}
		break
	}
	return nil
}

// ReadPassword returns the only line of a file.
func ReadPassword(file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	password := strings.TrimSpace(string(text))
	if password == "" || strings.ContainsAny(password, "\r\n") {
		return "", fmt.Errorf("%s must contain a password on one line", file)
	}
	return password, nil
}
