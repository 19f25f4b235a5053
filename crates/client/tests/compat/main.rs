//! Programs that were written against a release still compile and run.

mod mock_server;
