foreach(name inventory leaderboard notes sensor)
  dunlin_program(example-${name} SOURCES ${name}.cc DEPS dunlin::dunlin)
endforeach()
