"""The core alone: the simulation, the searches and the fuzz targets."""
