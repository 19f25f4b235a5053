# `buf lint`, run in this directory, finds nothing.
version: v2
lint:
  use:
    - STANDARD
  # A call that reads or changes a resource answers with that resource (AIP-131 to AIP-134), and verbs that take the same share their request.
  except:
    - RPC_REQUEST_RESPONSE_UNIQUE
    - RPC_REQUEST_STANDARD_NAME
    - RPC_RESPONSE_STANDARD_NAME
