package jars

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
)

// Run runs a Java program of one source file with the set on its class path, and returns what it printed.
func (s Set) Run(ctx context.Context, source string, args ...string) (string, error) {
	java, jars, err := s.WithJava(ctx)
	if err != nil {
		return "", err
	}
	return Output(exec.CommandContext(ctx, java, append([]string{"-XX:TieredStopAtLevel=1", "-cp", jars.ClassPath(), source}, args...)...))
}

// Compile compiles a Java source file against the set into dir, and returns the command that runs it.
// The file must have the name of its main class, which is in no package.
func (s Set) Compile(ctx context.Context, dir, source string) ([]string, error) {
	java, jars, err := s.WithJava(ctx)
	if err != nil {
		return nil, err
	}
	const quick = "-XX:TieredStopAtLevel=1"
	compile := exec.CommandContext(ctx, java, quick, "-m", "jdk.compiler/com.sun.tools.javac.Main",
		"-Xlint:all", "-Werror", "-d", dir, "-cp", jars.ClassPath(), source)
	if _, err := Output(compile); err != nil {
		return nil, fmt.Errorf("compile, which needs a JDK: %w", err)
	}
	class := strings.TrimSuffix(filepath.Base(source), ".java")
	return []string{java, quick, "-Xmx512m", "-XX:+UseSerialGC", "--enable-native-access=ALL-UNNAMED", "-cp", jars.ClassPath(dir), class}, nil
}
