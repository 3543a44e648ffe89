package main

import (
	"bytes"
	"os"
	"testing"
)

func TestManualShowsCurrentRecipes(t *testing.T) {
	page, err := os.ReadFile("../../docs/recipes.md")
	if err != nil {
		t.Fatal(err)
	}
	recipes, err := readSources("../../cluster/examples/python/recipes", "", ".py")
	if err != nil {
		t.Fatal(err)
	}
	for _, recipe := range recipes {
		if !bytes.Contains(page, recipe.text) {
			t.Errorf("docs/recipes.md does not show the current text of %s", recipe.name)
		}
	}
}
