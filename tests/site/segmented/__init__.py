"""A site whose machines, BMCs and outside servers are on separate networks."""
