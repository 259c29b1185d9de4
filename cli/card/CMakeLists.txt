dunlin_library(card COLD
  SOURCES card.cc card_file.cc card_status.cc fat_wipe.cc
  DEPS dunlin::authority dunlin::daemon dunlin::fleet)
