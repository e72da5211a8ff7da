package storeparts

import (
	"fmt"

	"github.com/rheo-go/rheo"
	"github.com/rheo-go/rheo/internal/jsonscan"
)

// CheckPayload returns [rheo.ErrInvalid], with the reason, if the payload is not valid JSON or is JSON that some
// stores would not preserve. It does not check the size.
func CheckPayload(payload []byte) error {
	if err := jsonscan.Validate(payload); err != nil {
		return fmt.Errorf("%w: payload must be JSON: %w", rheo.ErrInvalid, err)
	}
	return nil
}
