/* Logs each number of standard input as a temperature, and prints the latest one of each room.
 * Usage: logger-c FOLDER KEY_FILE ROOM */
#include <dunlin/dunlin.h>
#include <stdio.h>
#include <stdlib.h>

static void check(int code) {
  if (code == DUNLIN_OK) return;
  fprintf(stderr, "%s\n", dunlin_error_message());
  exit(1);
}

int main(int argc, char** argv) {
  char key[100];
  FILE* key_file = argc == 4 ? fopen(argv[2], "r") : NULL;
  if (key_file == NULL || fgets(key, sizeof key, key_file) == NULL) return 2;
  fclose(key_file);
  const char* options[] = {"group", key, NULL};
  dunlin_db* db;
  check(dunlin_open(argv[1], options, &db));
  const dunlin_value room = DUNLIN_TEXT_VALUE(NULL, argv[3]);
  const dunlin_result* result;
  for (double measured; scanf("%lf", &measured) == 1;) {
    /* Any peer may calibrate this sensor. */
    check(dunlin_query(db, "SELECT total(value) FROM kv WHERE key = 'offset/' || ?", &room, 1,
                       &result));
    const dunlin_value reading[] = {
        DUNLIN_REAL_VALUE("temperature", measured + result->values[0].real),
        DUNLIN_TAG_VALUE("room", argv[3])};
    dunlin_free(result);
    check(dunlin_append(db, "air", reading, 2));
  }
  check(dunlin_sync(db, 1, 30000));
  check(dunlin_query(db, "SELECT printf('%s: %g', room, temperature) FROM air('latest') ORDER BY 1",
                     NULL, 0, &result));
  for (size_t row = 0; row < result->rows; ++row) puts(result->values[row].data);
  dunlin_free(result);
  check(dunlin_close(db));
}
