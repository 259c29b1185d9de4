dunlin_library(card
  SOURCES card.cc card_file.cc card_status.cc fat_wipe.cc
  DEPS dunlin::authority dunlin::daemon dunlin::fleet)
