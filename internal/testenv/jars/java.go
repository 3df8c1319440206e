package jars

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// InstallLine is what a person types when a tool is missing.
const InstallLine = "sudo apt-get install openjdk-25-jdk-headless maven"

// minJava is the version of Java that the servers are tested with.
const minJava = 25

// FindJava returns the path of a JVM that the servers run on: of JAVA_HOME if that is set, else from PATH.
func FindJava(ctx context.Context) (string, error) {
	path := "java"
	if home := os.Getenv("JAVA_HOME"); home != "" {
		path = filepath.Join(home, "bin", "java")
	}
	path, err := exec.LookPath(path)
	if err != nil {
		return "", fmt.Errorf("no Java: %w; install it: %s", err, InstallLine)
	}
	out, err := exec.CommandContext(ctx, path, "-version").CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("ask %s for its version: %w: %s", path, err, out)
	}
	major, err := javaMajor(string(out))
	if err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	if major < minJava {
		return "", fmt.Errorf("%s is Java %d, needed is %d or later; install it: %s, or point JAVA_HOME to one", path, major, minJava, InstallLine)
	}
	return path, nil
}

var javaVersion = regexp.MustCompile(`version "([0-9]+)`)

// javaMajor reads the major version out of what `java -version` prints.
func javaMajor(printed string) (int, error) {
	found := javaVersion.FindStringSubmatch(printed)
	if found == nil {
		return 0, fmt.Errorf("no version in what `java -version` prints: %q", strings.TrimSpace(printed))
	}
	return strconv.Atoi(found[1])
}

// Output runs a JVM and returns all that it printed. An error leaves out the class path, which takes pages.
func Output(cmd *exec.Cmd) (string, error) {
	out, err := cmd.CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%v: %w: %s", cmd.Args[slices.Index(cmd.Args, "-cp")+2:], err, out)
	}
	return string(out), nil
}

func findMaven() (string, error) {
	path, err := exec.LookPath("mvn")
	if err != nil {
		return "", fmt.Errorf("no Maven: %w; install it: %s", err, InstallLine)
	}
	return path, nil
}
