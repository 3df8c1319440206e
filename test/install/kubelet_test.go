//go:build release

package install

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// pod is the part of a Pod that decides what runs.
type pod struct {
	Metadata struct {
		Name, UID, DeletionTimestamp string
		Labels                       map[string]string
	}
	Spec struct {
		Hostname, Subdomain, NodeName string
		RestartPolicy                 string
		TerminationGracePeriodSeconds int
		SecurityContext               struct{ RunAsUser, RunAsGroup, FSGroup int }
		Containers                    []podContainer
		Volumes                       []podVolume
	}
}

type podContainer struct {
	Image string
	Args  []string
	Env   []struct {
		Name, Value string
		ValueFrom   struct{ FieldRef struct{ FieldPath string } }
	}
	Ports []struct {
		Name          string
		ContainerPort int
	}
	VolumeMounts []struct {
		Name, MountPath string
		ReadOnly        bool
	}
	StartupProbe, LivenessProbe, ReadinessProbe probe
	Lifecycle                                   struct {
		PreStop struct{ Exec struct{ Command []string } }
	}
}

type probe struct{ HTTPGet struct{ Path, Port string } }

type podVolume struct {
	Name                  string
	PersistentVolumeClaim struct{ ClaimName string }
	ConfigMap             struct{ Name string }
	Secret                struct {
		SecretName  string
		DefaultMode os.FileMode
		Items       []struct{ Key, Path string }
	}
}

// kubelet stands in for the scheduler, the kubelets and cluster DNS. As in a real cluster, each pod
// has a new address, and its name resolves to it only after its process has started. A node that
// exits, or a preStop hook that fails, fails the test.
type kubelet struct {
	t       *testing.T
	api     *kubernetes
	network *network
	image   image
	dir     string // has the claimed volumes, and a link POD to the program that enters a pod
	// scheduled leaves the binding of pods to a real scheduler.
	scheduled bool
}

// brokenImage never starts.
const brokenImage = "broken"

const kubeletPoll = 200 * time.Millisecond

// start runs the pods until the test ends.
func (k *kubelet) start() {
	var running sync.WaitGroup
	k.t.Cleanup(running.Wait)
	ctx, seen := k.t.Context(), map[string]bool{}
	report := func(err error) {
		if err != nil && ctx.Err() == nil {
			k.t.Error(failure, err)
		}
	}
	running.Go(func() {
		for retry.Sleep(ctx, kubeletPoll) == nil {
			var pods struct{ Items []pod }
			report(k.api.call(ctx, "GET", "/pods", nil, &pods))
			for _, p := range pods.Items {
				if !seen[p.Metadata.UID] && (!k.scheduled || p.Spec.NodeName != "") {
					seen[p.Metadata.UID] = true
					running.Go(func() { report(k.run(ctx, p)) })
				}
			}
		}
	})
}

// run takes a pod from its binding to its removal.
func (k *kubelet) run(ctx context.Context, p pod) (err error) {
	name, c := p.Metadata.Name, p.Spec.Containers[0]
	path := "/pods/" + name
	type object = map[string]any
	if !k.scheduled {
		err = k.api.call(ctx, "POST", path+"/binding", object{"metadata": object{"name": name}, "target": object{"name": name}}, nil)
	}
	if err != nil {
		return err
	}
	if c.Image == brokenImage {
		for err == nil && p.Metadata.DeletionTimestamp == "" {
			err = errors.Join(retry.Sleep(ctx, kubeletPoll), k.api.call(ctx, "GET", path, nil, &p))
		}
		return errors.Join(err, k.api.call(ctx, "DELETE", path+"?gracePeriodSeconds=0", nil, nil))
	}
	h, enter, err := k.prepare(ctx, p)
	if err != nil {
		return fmt.Errorf("prepare %s: %w", name, err)
	}
	args := slices.Concat(k.image.Entrypoint, c.Args)
	if p.Spec.RestartPolicy == "Never" {
		out, err := exec.CommandContext(ctx, enter, args...).CombinedOutput()
		phase := map[bool]string{true: "Succeeded", false: "Failed"}[err == nil]
		return errors.Join(write(k.dir+"/"+name+".log", string(out), 0o644),
			k.api.call(ctx, "PATCH", path+"/status", object{"status": object{"phase": phase}}, nil))
	}
	process, exited, err := h.start(k.t, append([]string{enter}, args...))
	if err != nil {
		return err
	}
	err = testenv.Retry(ctx, time.Minute, func(context.Context) error {
		if log, _ := os.ReadFile(h.dir + "/log"); len(log) == 0 && len(exited) == 0 {
			return fmt.Errorf("%s has logged nothing", name)
		}
		return k.network.publish(p.Spec.Hostname+"."+p.Spec.Subdomain+".default.svc.cluster.local", h.address)
	})
	for ready := false; err == nil && p.Metadata.DeletionTimestamp == ""; {
		select {
		case err := <-exited:
			return err
		case <-time.After(kubeletPoll):
		}
		if !ready && c.passes(h, c.StartupProbe) && c.passes(h, c.LivenessProbe) && c.passes(h, c.ReadinessProbe) {
			ready, err = true, k.api.call(ctx, "PATCH", path+"/status", object{"status": object{
				"phase": "Running", "podIP": h.address, "conditions": []object{{"type": "Ready", "status": "True", "lastTransitionTime": time.Now()}},
			}}, nil)
		}
		err = errors.Join(err, k.api.call(ctx, "GET", path, nil, &p))
	}
	if err != nil {
		return err
	}

	grace, cancel := context.WithTimeout(ctx, time.Duration(p.Spec.TerminationGracePeriodSeconds)*time.Second)
	defer cancel()
	if _, err := harness.Output(exec.CommandContext(grace, enter, c.Lifecycle.PreStop.Exec.Command...)); err != nil {
		return fmt.Errorf("the preStop hook of %s: %w", name, err)
	}
	if err := process.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-exited:
	case <-grace.Done():
		return fmt.Errorf("%s did not stop within its grace period", name)
	}
	return k.api.call(ctx, "DELETE", path+"?gracePeriodSeconds=0", nil, nil)
}

func (c podContainer) passes(h *host, p probe) bool {
	for _, port := range c.Ports {
		if port.Name == p.HTTPGet.Port {
			client := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
			response, err := client.Get(fmt.Sprintf("http://%s:%d%s", h.address, port.ContainerPort, p.HTTPGet.Path))
			return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
		}
	}
	return false
}

// prepare creates the host, environment and volumes of a pod.
func (k *kubelet) prepare(ctx context.Context, p pod) (h *host, enter string, err error) {
	if h, err = k.network.newHost(cmp.Or(p.Spec.Hostname, p.Metadata.Name)); err != nil {
		return nil, "", err
	}
	spec, who := p.Spec.Containers[0], p.Spec.SecurityContext
	c := container{image: k.image, user: fmt.Sprintf("%d:%d", who.RunAsUser, who.RunAsGroup)}
	var earlier []string
	for _, v := range spec.Env {
		value := strings.NewReplacer(earlier...).Replace(v.Value)
		if label, ok := strings.CutPrefix(v.ValueFrom.FieldRef.FieldPath, "metadata.labels['"); ok {
			value = p.Metadata.Labels[strings.TrimSuffix(label, "']")]
		} else if v.ValueFrom.FieldRef.FieldPath == "status.podIP" {
			value = h.address
		}
		c.env, earlier = append(c.env, v.Name+"="+value), append(earlier, "$("+v.Name+")", value)
	}
	for _, m := range spec.VolumeMounts { // the API server has checked that their volumes exist
		v := p.Spec.Volumes[slices.IndexFunc(p.Spec.Volumes, func(v podVolume) bool { return v.Name == m.Name })]
		dir, err := k.volume(ctx, h, v, who.FSGroup)
		if err != nil {
			return nil, "", err
		}
		c.mounts = append(c.mounts, mount{dir, m.MountPath, m.ReadOnly})
	}
	if enter, err = c.install(h); err == nil {
		_, err = try("ln", "-sf", enter, k.dir+"/"+p.Metadata.Name)
	}
	return h, enter, err
}

// volume returns a directory that belongs to root and the pod's group.
func (k *kubelet) volume(ctx context.Context, h *host, v podVolume, group int) (dir string, err error) {
	if dir = h.dir + "/" + v.Name; v.PersistentVolumeClaim.ClaimName != "" {
		dir = k.dir + "/" + v.PersistentVolumeClaim.ClaimName
	}
	if err := errors.Join(os.MkdirAll(dir, 0o700), chown(dir, 0, group), os.Chmod(dir, 0o770|os.ModeSetgid)); err != nil {
		return "", err
	}
	switch {
	case v.ConfigMap.Name != "":
		var config struct{ Data map[string]string }
		err = k.api.call(ctx, "GET", "/configmaps/"+v.ConfigMap.Name, nil, &config)
		for name, text := range config.Data {
			err = errors.Join(err, write(dir+"/"+name, text, 0o644))
		}
	case v.Secret.SecretName != "":
		var secret struct{ Data map[string][]byte }
		err = k.api.call(ctx, "GET", "/secrets/"+v.Secret.SecretName, nil, &secret)
		for _, item := range v.Secret.Items {
			err = errors.Join(err, write(dir+"/"+item.Path, string(secret.Data[item.Key]), v.Secret.DefaultMode))
		}
	}
	return dir, err
}
