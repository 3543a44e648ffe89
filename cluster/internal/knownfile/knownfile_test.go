package knownfile

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestUpdateKeepsWhatTheUserWrote(t *testing.T) {
	path := filepath.Join(t.TempDir(), "known.txt")
	for _, step := range []struct{ updated, want string }{
		{"# Mine.\nsame   hang  as aligned\n\n  # Why.\nfixed leak\nworse leak a reason\n# End.", ""}, // creates the file
		{
			"# Header.\nnew leak\nworse hang a reason\nsame hang as aligned\n",
			"# Mine.\nsame   hang  as aligned\n\n  # Why.\nworse hang a reason\n# End.\nnew leak\n",
		},
	} {
		if err := Update(path, step.updated); err != nil {
			t.Fatal(err)
		}
		if step.want == "" {
			step.want = step.updated
		}
		got, _ := os.ReadFile(path)
		if diff := cmp.Diff(step.want, string(got)); diff != "" {
			t.Errorf("the file (-want +got):\n%s", diff)
		}
	}
}
