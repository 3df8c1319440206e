//go:build release

package install

import (
	"encoding/json"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/test/internal/script"
)

const composeFile = "deploy/compose/compose.yaml"

// project is the part of `docker compose config` that decides what runs.
type project struct {
	Services map[string]service
	Configs  map[string]struct{ File string }
}

type service struct {
	Image             string
	Command, Profiles []string
	Environment       map[string]string
	Tmpfs             []string
	Volumes, Configs  []struct{ Source, Target string }
	Healthcheck       struct{ Test []string }
}

func (s service) env() (list []string) {
	for name, value := range s.Environment {
		list = append(list, name+"="+value)
	}
	return list
}

func TestComposeRefusesAPlantedMistake(t *testing.T) {
	testenv.Slow(t)
	need(t, "docker-compose")
	planted := t.TempDir() + "/compose.yaml"
	must(t, write(planted, strings.Replace(testenv.ReadFile(t, root+"/"+composeFile), "read_only:", "readonly:", 1), 0o644))
	if _, err := try("docker-compose", "--file", planted, "config"); err == nil || !strings.Contains(err.Error(), "readonly") {
		t.Errorf("an unknown key: %v", err)
	}
}

func TestComposeSitesDuplicateAndBackUp(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	need(t, "docker-compose")
	image := buildImage(t)
	kafka, err := services.KafkaJVM(t.Context())
	must(t, err)
	hadoop, err := services.HadoopJVM(t.Context())
	must(t, err)
	if !isolate(t) {
		return
	}
	var p project
	must(t, json.Unmarshal([]byte(run(t, "docker-compose", "--file", composeFile, "--profile", "cli", "config", "--format", "json")), &p))
	network, hosts := newNetwork(t), map[string]*host{}
	for name := range p.Services {
		hosts[name], err = network.newHost(name)
		must(t, err)
		must(t, network.publish(name, hosts[name].address))
	}
	var healthchecks []string
	for name, s := range p.Services {
		var command []string
		switch h := hosts[name]; {
		case strings.HasPrefix(s.Image, "apache/kafka:"):
			command = kafkaCommand(t, h, s, kafka)
		case strings.HasPrefix(s.Image, "apache/hadoop:"):
			command = hadoopCommand(t, h, s, hadoop)
		default:
			enter := p.install(t, h, s, image)
			if len(s.Profiles) > 0 {
				continue
			}
			command = slices.Concat([]string{enter}, image.Entrypoint, image.Cmd)
			healthchecks = append(healthchecks, enter+" "+quote(s.Healthcheck.Test[1:])+" # repeat until it succeeds")
		}
		_, exited, err := hosts[name].start(t, command)
		must(t, err)
		defer func() { // before the end of the test kills it
			if t.Failed() && len(exited) > 0 {
				t.Error(failure, <-exited)
			}
		}()
	}

	dir := t.TempDir()
	run(t, "sh", "-ec", `mkdir "$0/bin"; echo "$1" >"$0/bin/docker"; chmod +x "$0/bin/docker"`, dir, `#!/bin/sh
case "$*" in
"compose build" | "compose up --detach") ;;
"compose run --rm cli "*) shift 4; exec `+hosts["cli"].dir+`/enter `+quote(image.Entrypoint)+` "$@" ;;
*) exit 99 ;;
esac`)
	shell := script.NewShell(t, dir)
	follow(t, shell, section(t, "docs/containers.md", "Two sites with Compose"))
	sh(t, shell, healthchecks...)
	sh(t, shell, "$CLI kv set users bob name Bob --meta rome1:34601 # repeat until it succeeds",
		"$CLI kv get users bob name # repeat until it prints Bob",
		"$CLI restore start --table copy --source users --from hdfs://namenode:8020/paris --meta rome1:34601 --wait",
		"$CLI kv get copy alice name --meta rome1:34601 # prints Alice")
}

// install prepares a container of the Pegasus image. A new volume takes its owner from the image.
func (p project) install(t *testing.T, h *host, s service, image image) (enter string) {
	c := container{image: image, user: image.User, env: s.env()}
	for _, v := range s.Volumes {
		run(t, "cp", "-a", image.files+v.Target, h.dir+"/"+v.Source)
		c.mounts = append(c.mounts, mount{h.dir + "/" + v.Source, v.Target, false})
	}
	for _, target := range s.Tmpfs {
		dir := t.TempDir()
		must(t, os.Chmod(dir, 0o777))
		c.mounts = append(c.mounts, mount{dir, target, false})
	}
	for _, config := range s.Configs {
		c.mounts = append(c.mounts, mount{p.Configs[config.Source].File, config.Target, true})
	}
	enter, err := c.install(h)
	must(t, err)
	return enter
}

// onHost returns the variables of a service that runs without its image, with its volume in h.dir.
func onHost(t *testing.T, h *host, s service, jvm []string, jar string) []string {
	_, tag, _ := strings.Cut(s.Image, ":")
	wantIn(t, strings.Join(jvm, " "), jar+"-"+tag+".jar")
	env := s.env()
	for i := range env {
		env[i] = strings.Replace(env[i], "="+s.Volumes[0].Target, "="+h.dir+"/volume", 1)
	}
	return env
}

// kafkaCommand configures and formats the broker with the class that the image's entry point uses.
func kafkaCommand(t *testing.T, h *host, s service, jvm []string) []string {
	for _, file := range []string{"default/server.properties", "default/log4j2.yaml", "default/tools-log4j2.yaml", "mounted/.keep", "final/.keep"} {
		must(t, write(h.dir+"/"+file, "Configuration: {Loggers: {Root: {level: WARN}, Logger: []}}\n", 0o644))
	}
	return slices.Concat([]string{"env", "-C", h.dir, "CLUSTER_ID=AAAAAAAAAAAAAAAAAAAAAw"}, onHost(t, h, s, jvm, "kafka_2.13"),
		h.command(`"$@" kafka.docker.KafkaDockerWrapper setup --default-configs-dir default --mounted-configs-dir mounted \
			--final-configs-dir final
		exec "$@" kafka.Kafka final/server.properties`, jvm...))
}

// hadoopCommand passes the variables that the image would turn into configuration files as options.
func hadoopCommand(t *testing.T, h *host, s service, jvm []string) []string {
	const server = "org.apache.hadoop.hdfs.server."
	class := map[string]string{"hdfs namenode": "namenode.NameNode", "hdfs datanode": "datanode.DataNode"}[strings.Join(s.Command, " ")]
	daemon := slices.Concat(jvm[:1], []string{"-Djava.io.tmpdir=" + h.dir}, jvm[1:], []string{server + class})
	format := ""
	for _, variable := range onHost(t, h, s, jvm, "hadoop-hdfs") {
		if _, setting, ok := strings.Cut(variable, "-SITE.XML_"); ok {
			daemon = append(daemon, "-D", setting)
		} else if strings.HasPrefix(variable, "ENSURE_NAMENODE_DIR=") {
			format = `"$@" -format -force` + "\n"
		}
	}
	return h.command(format+`exec "$@"`, daemon...)
}
