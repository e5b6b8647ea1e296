"""The notices that `super-node notify` sends to owners and the operator."""
