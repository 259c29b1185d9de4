# A program of its own, so that the sanitizers can run it without a build of all other tests.
dunlin_tests(library_tests CHECK "short" DEPS dunlin::library)
